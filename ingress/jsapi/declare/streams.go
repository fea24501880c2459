package declare

import (
	"encoding/json"
	"fmt"
	"maps"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Account is the account in which a queue is declared.
type Account struct {
	// Request calls the JetStream API. subject follows the API's prefix.
	Request func(subject string, body []byte) ([]byte, error)
	// Check rejects a queue that cannot be created, as far as that is known beforehand.
	Check func(queue *jsapi.StreamConfig) *jsapi.Error
	// CheckRoom rejects streams that the account's quota cannot take together.
	CheckRoom func(streams ...string) *jsapi.Error
}

// CreateStreams creates the streams of a queue, unless a stream of its name exists. Concurrent calls are safe.
func (a Account) CreateStreams(parts jsapi.JobQueueParts) *jsapi.Error {
	name := parts.Queue.Name
	if _, bad := a.call(jsapi.VerbStreamInfo, name, nil); !jsapi.IsCode(bad, jsapi.CodeStreamNotFound) {
		return bad
	}
	bad := a.check(parts)
	for _, cfg := range []*jsapi.StreamConfig{parts.DeadLetters, parts.History} {
		if bad == nil {
			bad = a.createPartner(name, cfg)
		}
	}
	if bad == nil {
		_, bad = a.call(jsapi.VerbStreamCreate, name, parts.Queue)
	}
	if bad == nil || bad.ErrCode == jsapi.CodeStreamNameExist {
		return nil
	}
	if bad.ErrCode == jsapi.CodeClusterNotAvail || bad.ErrCode == jsapi.CodeStreamTooManyRequests {
		return bad
	}
	return jsapi.WithText(bad.ErrCode, fmt.Sprintf(
		`cannot create queue %.64q: %s; "holdfast queue add" creates a queue with other settings`, name, bad.Description))
}

// check finds the common causes of failure before any stream is created.
func (a Account) check(parts jsapi.JobQueueParts) *jsapi.Error {
	if extra := len(parts.History.Name) - jsapi.MaxNameLen; extra > 0 {
		return badRequest("the name may have up to %d bytes", len(parts.Queue.Name)-extra)
	}
	if parts.Queue.JobQueue().TenantToken == 1 {
		return badRequest("tenant_token must be 2 or more, because the first token is the queue's name")
	}
	queue := *parts.Queue
	queue.Metadata = maps.Clone(queue.Metadata)
	if bad := a.Check(&queue); bad != nil {
		return bad
	}
	return a.CheckRoom(queue.Name, parts.DeadLetters.Name, parts.History.Name)
}

// createPartner creates a dead-letter or history stream. One that the queue has left behind is kept with its settings.
func (a Account) createPartner(queue string, want *jsapi.StreamConfig) *jsapi.Error {
	_, bad := a.call(jsapi.VerbStreamCreate, want.Name, want)
	if !jsapi.IsCode(bad, jsapi.CodeStreamNameExist) {
		return bad
	}
	have, bad := a.call(jsapi.VerbStreamInfo, want.Name, nil)
	if bad == nil && (have.DeadLetterFor() != want.DeadLetterFor() || have.HistoryFor() != want.HistoryFor()) {
		return badRequest("stream %q exists and does not belong to %q, which needs that name for its history or dead "+
			"letters: rename one of the two, or choose names with --history-stream and --dead-letter", want.Name, queue)
	}
	return bad
}

// call sends a request about a stream, with cfg as its body unless that is nil, and returns the stream's configuration.
func (a Account) call(verb jsapi.Verb, stream string, cfg *jsapi.StreamConfig) (*jsapi.StreamConfig, *jsapi.Error) {
	var body []byte
	var reply struct {
		Error  *jsapi.Error
		Config jsapi.StreamConfig
	}
	var err error
	if cfg != nil {
		body, err = json.Marshal(cfg)
	}
	if err == nil {
		body, err = a.Request(verb.String()+"."+stream, body)
	}
	if err == nil {
		err = json.Unmarshal(body, &reply)
	}
	if err != nil {
		return nil, jsapi.WithText(jsapi.CodeClusterNotAvail, fmt.Sprintf("%s of %q failed: %v; retry", verb, stream, err))
	}
	return &reply.Config, reply.Error
}
