package trail

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxText and maxChanges bound the parts of a line that a client controls.
const (
	maxText    = 256
	maxChanges = 32
)

const actionEdit = "edit"

// Target is the state of a request's stream or consumer before the request.
type Target struct {
	// Before is a wall time at which nothing of the request had been proposed. The time of the line is too late to restore.
	Before   time.Time
	Messages uint64
	// Config is the encoded configuration of the stream, or of the consumer that the request names.
	Config []byte
}

// Request is an API request with its reply.
type Request struct {
	jsapi.Request

	Account, Inbox string
	Body, Reply    []byte
	// Target is nil if the request has not reached its stream on this node, or names no existing durable consumer.
	Target *Target
}

// Covers reports whether a request may belong in the trail.
func Covers(verb jsapi.Verb, body []byte) bool {
	if verb == jsapi.VerbJobCancel { // applications cancel single jobs all the time
		return bytes.Contains(body, []byte(`"batch"`))
	}
	return actionOf(verb) != ""
}

func actionOf(verb jsapi.Verb) string {
	switch verb {
	case jsapi.VerbStreamDelete:
		return "delete"
	case jsapi.VerbStreamPurge:
		return "purge"
	case jsapi.VerbStreamMsgDelete:
		return "delete message"
	case jsapi.VerbStreamRedrive:
		return "redrive"
	case jsapi.VerbStreamUpdate, jsapi.VerbJobConfigure, jsapi.VerbConsumerCreate, jsapi.VerbConsumerDurableCreate:
		return actionEdit
	case jsapi.VerbConsumerDelete:
		return "delete consumer"
	case jsapi.VerbConsumerReset:
		return "reset consumer"
	case jsapi.VerbConsumerPause:
		return "pause"
	case jsapi.VerbJobCancel:
		return "cancel batch"
	case jsapi.VerbJobBulk:
		return "jobs"
	case jsapi.VerbJobErase:
		return "erase job"
	case jsapi.VerbJobUndo:
		return "undo"
	case jsapi.VerbJobSchedule:
		return "schedule"
	default:
		return ""
	}
}

// An entry is a line of the trail, without its origin.
type entry struct {
	action   string
	messages uint64
	details  []zap.Field
}

// An object is a JSON object whose members are decoded on demand.
type object map[string]json.RawMessage

func decode[T any](text []byte) (value T) {
	_ = json.Unmarshal(text, &value) // an absent or invalid member counts as zero
	return value
}

// describe returns the entry of a request, or nil if the request has changed nothing that belongs in the trail.
func describe(r *Request) *entry {
	isCreation := r.Verb == jsapi.VerbConsumerCreate && r.Consumer == ""
	if isCreation || (r.Consumer != "" && r.Target == nil) {
		return nil
	}
	body, reply := decode[object](r.Body), decode[object](r.Reply)
	e := &entry{action: actionOf(r.Verb)}
	if r.Consumer != "" {
		e.details = append(e.details, zap.String("consumer", r.Consumer))
	}
	for _, count := range []string{"purged", "redriven", "changed", "pending"} {
		e.messages += decode[uint64](reply[count])
	}
	if failure := decode[*jsapi.Error](reply["error"]); failure != nil {
		mayHaveActed := r.Target != nil && failure.ErrCode == jsapi.CodeClusterNotAvail
		if e.messages == 0 && !mayHaveActed {
			return nil
		}
		e.details = append(e.details, zap.String("error", clip(failure.Description)))
	}
	if e.action == actionEdit {
		return describeEdit(e, r, reply)
	}
	return describeAction(e, r, body, reply)
}

func describeAction(e *entry, r *Request, body, reply object) *entry {
	action := decode[string](body["action"])
	switch r.Verb {
	case jsapi.VerbStreamDelete:
		if r.Target != nil {
			e.messages = r.Target.Messages
		}
	case jsapi.VerbStreamMsgDelete:
		e.messages = 1
	case jsapi.VerbConsumerPause:
		if string(reply["paused"]) == "false" {
			e.action = "resume"
			return e
		}
	case jsapi.VerbJobSchedule:
		if action != "delete" && action != "pause" && action != "resume" {
			return nil
		}
		e.action = action + " schedule"
	case jsapi.VerbJobBulk:
		e.action = clip(action) + " jobs"
		if action == jsapi.BulkPurge {
			e.action = action
		}
		if decode[bool](body["erase"]) {
			e.action = "erase jobs"
		}
		if number := decode[jsapi.JobRemoval](reply["removal"]).Number; number != 0 {
			e.details = append(e.details, zap.Uint64("removal", number))
		}
	case jsapi.VerbJobUndo:
		e.details = append(e.details, zap.String("removals", clip(string(body["removals"]))))
	case jsapi.VerbJobErase:
		body = object{"seq": reply["seq"]} // the request may name the job by an ID, which is erased too
	default:
	}
	e.details = append(e.details, selectorsOf(body)...)
	return e
}

// selectorsOf returns the members of a request that say what it applies to.
func selectorsOf(body object) (fields []zap.Field) {
	for _, name := range []string{"filter", "task", "tenant", "batch", "state", "name", "pause_until"} {
		if text := decode[string](body[name]); text != "" {
			fields = append(fields, zap.String(name, clip(text)))
		}
	}
	for _, name := range []string{"seq", "keep", "limit"} {
		if number := decode[uint64](body[name]); number != 0 {
			fields = append(fields, zap.Uint64(name, number))
		}
	}
	for _, name := range []string{"children", "force", "restart"} {
		if decode[bool](body[name]) {
			fields = append(fields, zap.Bool(name, true))
		}
	}
	if steps := decode[[]string](body["forget"]); len(steps) > 0 {
		fields = append(fields, zap.String("forget", clip(strings.Join(steps, ", "))))
	}
	return fields
}

// describeEdit returns nil for an update that changes nothing, because applications repeat theirs at every start.
func describeEdit(e *entry, r *Request, reply object) *entry {
	var changes map[string]string
	switch {
	case r.Verb == jsapi.VerbJobConfigure:
		changes = settingsOf(r.Body)
	case r.Target == nil || reply["config"] == nil:
		return e
	default:
		changes = differences(settingsOf(r.Target.Config), settingsOf(reply["config"]))
	}
	if len(changes) == 0 {
		return nil
	}
	shown := map[string]string{}
	for name, change := range changes {
		if len(shown) < maxChanges {
			shown[clip(name)] = clip(change)
		}
	}
	e.details = append(e.details, zap.Any("changes", shown))
	return e
}

// settingsOf flattens a configuration by one level. It leaves out the metadata that the server adds to each reply.
func settingsOf(config []byte) map[string]string {
	settings := map[string]string{}
	for name, value := range decode[object](config) {
		nested := decode[object](value)
		if nested == nil {
			settings[name] = readable(value)
		}
		for key, inner := range nested {
			settings[name+"."+key] = readable(inner)
		}
	}
	maps.DeleteFunc(settings, func(name, value string) bool {
		return strings.HasPrefix(name, "metadata._nats.") || (value == "null" && name == "metadata")
	})
	return settings
}

// readable returns a JSON value with the wildcard of its subjects unescaped.
func readable(value []byte) string { return strings.ReplaceAll(string(value), `\u003e`, ">") }

func differences(before, after map[string]string) map[string]string {
	changes := map[string]string{}
	for name, old := range before {
		changes[name] = "unset, was " + old
	}
	for name, value := range after {
		switch old, existed := before[name]; {
		case !existed:
			changes[name] = value
		case old == value:
			delete(changes, name)
		default:
			changes[name] = value + ", was " + old
		}
	}
	return changes
}

func clip(text string) string { return fmt.Sprintf("%.*s", maxText, text) }
