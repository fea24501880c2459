package source

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nuid"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
)

const (
	// requestTimeout bounds the wait for the origin's reply.
	requestTimeout = 5 * time.Second
	// minSilence is how long a session may hear nothing. It doubles while sessions receive nothing at all, because one
	// message may take longer on a slow link.
	minSilence, maxSilence = 4 * time.Second, time.Minute
	// The pause between two sessions doubles from minPause to maxPause while they copy nothing.
	minPause, maxPause = 25 * time.Millisecond, 4 * time.Second
	// replyPrefix is that of nats-server, so that the same permissions fit.
	replyPrefix = "$JSC.R."
)

// run starts one session after another until ctx ends.
func (f *feed) run(ctx context.Context) {
	var pause time.Duration
	for silence := minSilence; f.awaitRoom(ctx) && scope.Sleep(ctx, pause); {
		if f.set.scheduler.group.Term.Check() != nil { // the next leader may be using the same durable consumer
			pause = max(pause, minPause)
			continue
		}
		pause = min(max(2*pause, minPause), maxPause)
		s := f.connect(ctx)
		if s == nil {
			continue
		}
		f.follow(ctx, s, silence)
		silence = min(2*silence, maxSilence)
		if s.heard {
			silence = minSilence
		}
		if s.progressed {
			pause = 0
		}
	}
}

// awaitRoom waits until most of the queue is stored. It returns false if ctx ends first.
func (f *feed) awaitRoom(ctx context.Context) bool {
	for {
		f.mu.Lock()
		room := f.bytes < resumeBytes && f.hasRoom()
		f.mu.Unlock()
		if room {
			return true
		}
		select {
		case <-f.drained:
		case <-ctx.Done():
			return false
		}
	}
}

// connect asks the origin for a consumer and begins its session. After a failure it reports that and returns nil.
func (f *feed) connect(ctx context.Context) *session {
	f.mu.Lock()
	at := f.received
	f.mu.Unlock()
	req := f.open(at)
	if f.legacy {
		req = f.openLegacy(at)
	}
	info, identity, err := f.call(ctx, &req)
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case ctx.Err() != nil, f.received != at: // the queue has shrunk
	case err == nil:
		f.legacy = f.Consumer == nil && !info.Config.Sourcing
		return f.begin(info, identity, req.deliver)
	case err.ErrCode == jsapi.CodeConsumerStreamIdentityMismatch:
		f.startOver()
	case !f.legacy && f.Consumer == nil &&
		(err.ErrCode == jsapi.CodeRequiredAPILevel || err.ErrCode == jsapi.CodeInvalidJSON):
		f.legacy = true
	default:
		f.legacy = false // the origin may be upgraded by the time it replies
		f.report(err)
	}
	return nil
}

// call sends a request and returns the consumer and the identity of its stream.
func (f *feed) call(ctx context.Context, req *request) (*jsapi.ConsumerInfo, string, *jsapi.Error) {
	inbox, replies := replyPrefix+nuid.Next(), make(chan *ports.Msg, 1)
	cancel, err := f.set.conn.Subscribe(inbox, func(m *ports.Msg) {
		select {
		case replies <- m:
		default:
		}
	})
	if err == nil {
		defer cancel()
		err = f.send(ctx, req, inbox)
	}
	if err != nil {
		return nil, "", f.failure("cannot send a request to the origin: " + err.Error())
	}
	select {
	case m := <-replies:
		return f.parseReply(req, m)
	case <-time.After(requestTimeout):
	case <-ctx.Done():
	}
	return nil, "", f.failure(fmt.Sprintf("no reply on %.200s within %v; check that the origin has a leader, and the "+
		"permissions on the way to it", req.subject, requestTimeout))
}

// send publishes a request unless the feed has stopped. A later request would bring back a durable consumer that
// Set.deleteConsumer has deleted.
func (f *feed) send(ctx context.Context, req *request, inbox string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	return f.set.conn.Publish(req.subject, inbox, req.header, req.body)
}

func (f *feed) parseReply(req *request, m *ports.Msg) (*jsapi.ConsumerInfo, string, *jsapi.Error) {
	var reply jsapi.ConsumerResponse
	switch err := json.Unmarshal(m.Data, &reply); {
	case len(m.Data) == 0:
		return nil, "", f.failure(fmt.Sprintf("no responders on %.200s; check that the origin is running, and the leafnode "+
			"connection or import that leads to it", req.subject))
	case reply.Error != nil:
		return nil, "", reply.Error
	case err != nil || reply.ConsumerInfo == nil || reply.Config == nil:
		return nil, "", f.failure(fmt.Sprintf("the reply on %.200s is not JetStream's; check the API prefix", req.subject))
	case f.Consumer == nil || reply.Config.AckPolicy == jsapi.AckFlowControl:
	case f.mirror:
		return nil, "", jsapi.NewError(jsapi.CodeMirrorConsumerRequiresAckFC)
	default:
		return nil, "", jsapi.NewError(jsapi.CodeSourceConsumerRequiresAckFC)
	}
	identity, _ := jsapi.HeaderGet(m.Header, jsapi.HdrStreamIdentity)
	if f.mirror || len(identity) > maxIdentity || strings.ContainsAny(string(identity), " \r\n") {
		identity = nil
	}
	return reply.ConsumerInfo, string(identity), nil
}

// follow receives the messages of a session until it ends.
func (f *feed) follow(ctx context.Context, s *session, silence time.Duration) {
	end := func(err *jsapi.Error) {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.session == s {
			f.endSession(err)
		}
	}
	defer end(nil)
	cancel, err := f.set.conn.Subscribe(s.deliver, s.receive)
	if err != nil {
		end(f.failure("cannot subscribe to the deliver subject: " + err.Error()))
		return
	}
	defer cancel()
	check := time.NewTicker(heartbeat)
	defer check.Stop()
	// Ticks are counted instead of time, so that a pause of this process is not taken for the origin's silence.
	for quiet := time.Duration(0); quiet < silence; {
		select {
		case <-s.ended:
			return
		case <-ctx.Done():
			return
		case <-check.C:
		}
		quiet += heartbeat
		if s.active.Swap(false) {
			quiet = 0
		}
	}
	end(f.failure(fmt.Sprintf("nothing has arrived from the origin for %v; check that it is running, and that the "+
		"deliver subject %.200s can reach this account", silence, s.deliver)))
}
