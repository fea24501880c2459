package natsclient

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// hdrRequestID lets a job recognize the repeat of a request.
const hdrRequestID = "X-Holdfast-Request-Id"

// A repetition says how a request may be sent again if its reply is lost.
type repetition int

const (
	never        repetition = iota // a second purge or redrive could reach further jobs
	asRead                         // it has no effect
	asWait                         // it has no effect, and the server delays the reply on purpose
	asChange                       // a repeat has no further effect
	asChangeByID                   // the same, if all tries share hdrRequestID
)

func repetitionOf(verb jsapi.Verb, body []byte) repetition {
	var fields struct {
		Wait    string
		Action  jsapi.ScheduleAction
		Removal *jsapi.RemovalOptions
	}
	_ = json.Unmarshal(body, &fields) // a request may have no body
	switch verb {
	case jsapi.VerbInfo, jsapi.VerbStreamNames, jsapi.VerbStreamList, jsapi.VerbStreamInfo, jsapi.VerbStreamMsgGet,
		jsapi.VerbConsumerNames, jsapi.VerbConsumerList, jsapi.VerbConsumerInfo, jsapi.VerbJobDeclare, jsapi.VerbJobInfo,
		jsapi.VerbJobList, jsapi.VerbJobResults, jsapi.VerbJobStats, jsapi.VerbJobWorkers, jsapi.VerbJobSearch:
		if fields.Wait != "" {
			return asWait
		}
		return asRead
	case jsapi.VerbJobSignal, jsapi.VerbJobRun, jsapi.VerbJobForget:
		return asChangeByID
	case jsapi.VerbJobCancel, jsapi.VerbJobFinish, jsapi.VerbJobSkip, jsapi.VerbJobConfigure, jsapi.VerbConsumerPause,
		jsapi.VerbStreamCreate, jsapi.VerbStreamUpdate, jsapi.VerbConsumerCreate, jsapi.VerbJobUndo:
		return asChange
	case jsapi.VerbJobBulk:
		if fields.Removal == nil {
			return never
		}
		return asChange
	case jsapi.VerbJobSchedule:
		if fields.Action == jsapi.ScheduleRun {
			return never
		}
		return asChange
	default:
		return never
	}
}

// RequestAcrossServers sends an API request in a domain. If that is harmless, it sends the request again after each
// reconnect, because a node that is cut off holds a request without a reply, and after each quarter of the time that ctx
// allows. The reply to an earlier try still counts. repeated reports whether the request was sent more than once.
func RequestAcrossServers(
	ctx context.Context, conn *transport.Conn, domain, subject string, body []byte,
) (reply *nats.Msg, repeated bool, err error) {
	r := newRepeater(conn, domain, subject, body)
	if r.kind == never {
		reply, err = r.sendOnce(ctx)
		return reply, false, err
	}
	if r.kind == asChangeByID {
		r.request.Header = nats.Header{hdrRequestID: {rand.Text()}}
	}
	last := r.run(ctx)
	return last.reply, r.tries > 1, last.err
}

// RequestOncePerServer repeats only a read, and only after a reconnect. It is for a caller with its own retries, whose
// reply may be missing because it was too large for a leafnode connection, which each further try would close again.
func RequestOncePerServer(
	ctx context.Context, conn *transport.Conn, domain, subject string, body []byte,
) (*nats.Msg, error) {
	r := newRepeater(conn, domain, subject, body)
	if r.kind != asRead {
		return r.sendOnce(ctx)
	}
	r.kind = asWait
	last := r.run(ctx)
	return last.reply, last.err
}

func newRepeater(conn *transport.Conn, domain, subject string, body []byte) *repeater {
	parsed, _ := jsapi.ParseRequest(jsapi.DomainPrefix(domain), subject)
	return &repeater{conn: conn, request: &nats.Msg{Subject: subject, Data: body}, kind: repetitionOf(parsed.Verb, body)}
}

// A repeater sends one request until it has a result.
type repeater struct {
	conn    *transport.Conn
	request *nats.Msg
	kind    repetition
	tries   int
	results chan tryResult
}

type tryResult struct {
	reply    *nats.Msg
	err      error
	isRepeat bool
}

func (r *repeater) run(ctx context.Context) tryResult {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var overdue <-chan time.Time
	if deadline, ok := ctx.Deadline(); ok && r.kind != asWait {
		overdue = time.Tick(time.Until(deadline) / 4)
	}
	r.results = make(chan tryResult)
	r.startTry(ctx)
	var first tryResult
	for {
		select {
		case <-overdue:
			r.startTry(ctx)
		case result := <-r.results:
			if errors.Is(result.err, transport.ErrConnectionLost) {
				r.startTry(ctx)
				continue
			}
			if r.isFinal(result) {
				return result
			}
			if !result.isRepeat {
				first = result
			}
		case <-ctx.Done():
			if first.reply == nil {
				first.err = ctx.Err()
			}
			return first
		}
	}
}

func (r *repeater) startTry(ctx context.Context) {
	result := tryResult{isRepeat: r.tries > 0}
	r.tries++
	go func() {
		if result.isRepeat {
			// On a slow link, the pong follows a reply that is still on its way, which makes this try unnecessary.
			_ = r.conn.RoundTrip(ctx)
		}
		result.reply, result.err = r.sendOnce(ctx)
		select {
		case r.results <- result:
		case <-ctx.Done():
		}
	}()
}

// sendOnce waits for a connection, sends the request, and waits for its reply until ctx ends.
func (r *repeater) sendOnce(ctx context.Context) (*nats.Msg, error) {
	const poll, untilContextEnds = 25 * time.Millisecond, 24 * time.Hour
	for {
		var flight *transport.Flight
		if r.kind != asRead && r.kind != asWait { // it may be large
			flight = r.conn.Admit(ctx, len(r.request.Data))
		}
		reply, err := r.conn.Request(ctx, r.request, untilContextEnds, flight)
		if errors.Is(err, transport.ErrDisconnected) && transport.Sleep(ctx, poll) {
			continue
		}
		if err != nil && ctx.Err() != nil {
			err = ctx.Err()
		}
		return reply, err
	}
}

// isFinal reports whether a try's result is that of the request. The rejection of a repeated change is not, because an
// earlier try may have caused it: a queue without a history no longer knows a job that it has just cancelled.
func (r *repeater) isFinal(result tryResult) bool {
	if result.err != nil {
		return !result.isRepeat || errors.Is(result.err, nats.ErrConnectionClosed)
	}
	if r.kind == asRead || r.kind == asWait {
		return true
	}
	rejection := jobclient.DecodeReply(result.reply.Data, new(struct{}))
	return rejection == nil || (!result.isRepeat && !jsapi.IsCode(rejection, jsapi.CodeClusterNotAvail))
}
