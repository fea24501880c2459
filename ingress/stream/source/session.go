package source

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// session is one consumer on the origin, as its feed has seen it. The feed's mutex guards it.
type session struct {
	f        *feed
	consumer string
	deliver  string
	ended    chan struct{}
	active   atomic.Bool // something has arrived since the last check

	delivered, last uint64     // consumer and stream sequence of the last delivery
	flow            *flowReply // waits in the queue
	answered        string     // the last flow control request
	repeats         int        // how often the origin has asked for it again

	heard      bool // anything has arrived
	progressed bool // a new message or a heartbeat in step has arrived
}

// maxRepeats is how often the origin may repeat an answered flow control request before that is an error.
const maxRepeats = 3

// begin returns the session of a new or reset consumer, or nil if that does not continue at the cursor. f.mu is held.
func (f *feed) begin(info *jsapi.ConsumerInfo, identity, deliver string) *session {
	f.contact, f.pending = time.Now(), info.NumPending
	if identity != "" && f.received.identity != "" && identity != f.received.identity {
		f.startOver()
		return nil
	}
	at, before := f.received, info.Delivered.Stream
	switch {
	case info.Delivered.Consumer != 0: // it has begun, so its start is unknown
	case before+1 < at.seq && info.Config.AckPolicy == jsapi.AckNone:
		f.diverge()
		return nil
	case before > at.seq && (at.seq > 0 || at.time == 0):
		at.seq = before
	}
	if identity != "" {
		at.identity = identity
	}
	if at != f.received {
		f.push(&item{cursor: at})
	}
	f.session = &session{f: f, consumer: info.Name, deliver: deliver, ended: make(chan struct{})}
	return f.session
}

// endSession ends the session, if there is one, and reports err unless it is nil. f.mu is held.
func (f *feed) endSession(err *jsapi.Error) {
	if f.session != nil {
		close(f.session.ended)
		f.session = nil
	}
	if err != nil {
		f.report(err)
	}
}

// startOver forgets the cursor of a source whose origin was recreated. f.mu is held.
func (f *feed) startOver() {
	f.log.Warn("the origin stream was recreated; copying it from the start")
	f.received = cursor{}
}

// diverge handles an origin that no longer has the history that was copied. f.mu is held.
func (f *feed) diverge() {
	switch at := &f.received; {
	case f.mirror:
		f.endSession(f.failure(fmt.Sprintf("the origin was recreated or restored, and no longer matches this mirror at "+
			"sequence %d; promote the mirror to keep its messages, or recreate it", at.seq)))
	case at.time == 0: // nothing tells which of the origin's messages are new
		f.endSession(f.failure(fmt.Sprintf("the origin ends before sequence %d, where this source continues", at.seq)))
	default:
		f.log.Warn("the origin stream was restored to an earlier state; continuing from the time of the last copy")
		at.seq = 0
		f.endSession(nil)
	}
}

// receive handles a message on the deliver subject. It runs on the connection's goroutine.
func (s *session) receive(m *ports.Msg) {
	ack, isMessage := jsapi.ParseAckReply(m.Reply)
	f := s.f
	f.mu.Lock()
	defer f.mu.Unlock()
	fromOtherConsumer := isMessage && ack.Consumer != s.consumer
	if f.session != s || fromOtherConsumer {
		return
	}
	s.active.Store(true)
	s.heard, f.contact = true, time.Now()
	if isMessage {
		s.receiveMessage(m, &ack)
		return
	}
	switch status := jsapi.HeaderStatus(m.Header); {
	case status == "":
	case !strings.HasPrefix(status, "100"): // the consumer was deleted, or its leader has changed
		f.endSession(nil)
	case m.Reply != "":
		s.queueFlowReply(m.Reply)
	default:
		s.receiveHeartbeat(m.Header)
	}
}

func (s *session) receiveMessage(m *ports.Msg, ack *jsapi.AckReply) {
	f, at := s.f, s.f.received
	switch {
	case ack.ConsumerSeq != s.delivered+1, ack.Delivered > 1, ack.StreamSeq <= s.last, ack.StreamSeq > jsapi.MaxFirstSeq*2:
		f.endSession(nil)
		return
	case ack.StreamSeq <= at.seq && at.time != 0 && ack.Timestamp > at.time:
		f.diverge()
		return
	case ack.StreamSeq <= at.seq, at.seq == 0 && ack.Timestamp <= at.time: // copied before
	case !f.hasRoom():
		f.endSession(nil)
		return
	default:
		at.seq, at.time = ack.StreamSeq, ack.Timestamp
		f.push(&item{cursor: at, subject: m.Subject, header: m.Header, payload: m.Data})
		s.progressed = true
	}
	s.delivered, s.last, f.pending = ack.ConsumerSeq, ack.StreamSeq, ack.Pending
	f.report(nil)
}

func (s *session) receiveHeartbeat(header []byte) {
	f := s.f
	value, _ := jsapi.HeaderGet(header, jsapi.HdrLastConsumer)
	if sent, _ := strconv.ParseUint(string(value), 10, 64); sent != s.delivered {
		f.endSession(nil)
		return
	}
	s.progressed = true
	stalled, _ := jsapi.HeaderGet(header, jsapi.HdrStalled)
	if len(stalled) == 0 {
		f.pending = 0
		f.report(nil)
		return
	}
	s.queueFlowReply(string(stalled))
}

// queueFlowReply replies to a flow control request once the messages before it are stored.
func (s *session) queueFlowReply(subject string) {
	if _, ok := jsapi.ParseFlowControl(subject); !ok || (s.flow != nil && s.flow.subject == subject) {
		return
	}
	f := s.f
	s.repeats++
	if subject != s.answered {
		s.answered, s.repeats = subject, 0
	}
	if s.repeats >= maxRepeats {
		f.report(jsapi.WithText(jsapi.CodeSourceConsumerFlowControlStalled,
			"stream source consumer stalled on flow control; let this account publish to $JS.FC.> of the origin"))
	}
	if !f.hasRoom() {
		f.endSession(nil)
		return
	}
	s.flow = &flowReply{subject: subject}
	if s.last > 0 {
		header := jsapi.AppendHeaderUint(jsapi.BeginHeader(nil, nil), jsapi.HdrLastConsumer, s.delivered)
		s.flow.header = jsapi.EndHeader(jsapi.AppendHeaderUint(header, jsapi.HdrLastStream, s.last))
	}
	f.push(&item{cursor: f.received, flow: s.flow})
}
