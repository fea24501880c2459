package engine

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/ingress/stream/republish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// onPublish passes a client's publish to the engine. It runs on the connection's goroutine.
func (st *stream) onPublish(m *ports.Msg) {
	if st.account.Uplink && st.rejectOversized(m) {
		return
	}
	// The gate is active just after a leadership transfer or a move. It holds this publish until those that the previous
	// leader passes on have been queued, and drops duplicates.
	if gate := st.gate; !gate.Active() || !gate.Intercept(describePublish(st, m)) {
		st.enqueuePublish(m)
	}
}

// rejectOversized rejects a publish that could never be delivered over the account's uplink.
func (st *stream) rejectOversized(m *ports.Msg) bool {
	size, limit := len(m.Header)+len(m.Data), st.account.Link.MaxPayload()
	if size <= limit {
		return false
	}
	err := jsapi.WithText(jsapi.CodeStreamMessageExceedsMaximum, fmt.Sprintf(
		"message size exceeds maximum allowed: %d bytes, but the uplink carries at most %d; see --nats-max-payload",
		size, limit))
	st.account.Send(m.Reply, nil, jsapi.AppendPubError(nil, st.name, err))
	st.countRejectedEarly(m, err)
	return true
}

func (st *stream) enqueuePublish(m *ports.Msg) {
	ev := event{kind: evPublish, stream: st, msg: m, at: time.Now()}
	switch st.e.events.offer(ev, m.Size()) {
	case full:
		st.e.mgr.rejectOverloaded(st.e.Term, &ev)
	case closed:
		st.e.mgr.addToLimbo(&ev)
	case taken:
	}
}

func (e *Engine) handlePublish(ev *event, leading bool) { //nolint:revive // flag-parameter: checked once per batch
	st := ev.stream
	m := ev.msg
	e.mgr.counts.publishes.Add(1)
	if !leading {
		e.mgr.addToLimbo(ev)
		return
	}
	if st.Gone || !e.loadStream(st) {
		st.rejectUnavailable(m.Reply)
		return
	}
	if m.Reply == "" && st.isPushedToQueue(m) {
		st.account.WarnOfMisuse("not storing a consumer's message as a job; change its deliver subject", m.Subject,
			fmt.Errorf("the deliver subject belongs to the job queue %s", st.name))
		return
	}
	if e.enqueueCoalesced(ev) {
		return
	}
	op := publish.New(st.Target, replier{st}, &record.Message{
		Subject: m.Subject, Header: m.Header, Payload: m.Data,
	}, m.Reply)
	if st.publishErr != nil {
		op.Refuse(st.publishErr)
		return
	}
	if op.HasUnknownHeader() {
		st.noteUnknownHeader(m.Header)
	}
	op.Arrived, op.Lane = e.Arrived(ev.at), st.Row.ID
	if cfg := st.Config(); (cfg.AllowAtomic || cfg.AllowBatched) && st.openBatches().Take(op, m) {
		return
	}
	if !e.uploads.admitPublish(st.account.Name, m.Reply, op.Base()) {
		st.account.CountRejected()
		op.Refuse(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		return
	}
	op.CountUnacked(&st.unacked)
	e.Planner.Submit(op)
}

// isPushedToQueue reports whether a message without a reply subject comes from a push consumer whose deliver subject
// belongs to this job queue. The consumer's creator need not have permission to publish there. A delivery shows the
// subject of its own stream, and a heartbeat has only a status.
func (st *stream) isPushedToQueue(m *ports.Msg) bool {
	cfg := st.Config()
	matches := func(filter string) bool { return jsapi.SubjectMatches(filter, m.Subject) }
	isStatus := len(m.Data) == 0 && jsapi.HeaderStatus(m.Header) != ""
	return cfg.IsJobQueue() && (isStatus ||
		(!slices.ContainsFunc(cfg.Subjects, matches) && !slices.ContainsFunc(st.Row.Subjects, matches)))
}

// rejectUnavailable rejects a publish to a stream that is being deleted or is unreadable.
func (st *stream) rejectUnavailable(reply string) {
	err := jsapi.NewError(jsapi.CodeStreamNotFound)
	if st.e.Planner.Err() != nil {
		err = jsapi.WithText(jsapi.CodeClusterNotAvail, publish.TextNotStored)
	} else if st.quarantined != "" {
		err = jsapi.WithText(jsapi.CodeClusterNotAvail, publish.TextNotStored+": "+st.quarantined)
	}
	st.account.Send(reply, nil, jsapi.AppendPubError(nil, st.Row.Name, err))
}

// replier replies to the publishes of a stream. It holds one pointer, so it converts to an interface without allocating.
type replier struct{ *stream }

// Reply implements publish.Replier.
func (r replier) Reply(subject string, header, body []byte) {
	r.e.mgr.counts.answers.Add(1)
	r.account.Send(subject, header, body)
}

// Provisional implements publish.Replier.
func (r replier) Provisional(subject string, header, body []byte) bool {
	if r.e.Term.Check() != nil ||
		!r.account.Post(&ports.Outgoing{Subject: subject, Header: header, Body: body, Fenced: true}) {
		return false
	}
	r.e.mgr.counts.answers.Add(1)
	return true
}

// Republish implements publish.Republisher.
func (st *stream) Republish(subject string, header, body []byte) {
	st.e.mgr.Copies.Add(st.Row.ID, &republish.Copy{
		Outgoing: ports.Outgoing{Subject: subject, Header: header, Body: body}, Account: st.account, Stream: st.name,
	})
}

// ackLatencies collects the PubAcks of a turn for Config.ObservePublish.
type ackLatencies struct {
	group   *leader.Group
	observe func(jsapi.AckLevel, time.Duration)
	acked   []sentAck
}

// sentAck is a PubAck whose latency is still to be observed.
type sentAck struct {
	level   jsapi.AckLevel
	arrived int64 // see leader.Group.Arrived
}

// noteAck implements publish.Target.Acked.
func (l *ackLatencies) noteAck(level jsapi.AckLevel, arrived int64) {
	l.acked = append(l.acked, sentAck{level, arrived})
}

// observeAcks reports the latency of the PubAcks sent since the last call, with one reading of the clock.
func (l *ackLatencies) observeAcks() {
	if len(l.acked) == 0 {
		return
	}
	now := l.group.Arrived(time.Now())
	for _, a := range l.acked {
		l.observe(a.level, time.Duration(now-a.arrived))
	}
	l.acked = l.acked[:0]
}

const (
	// maxLoggedHeader bounds the name of a header in the log and in reports, in bytes.
	maxLoggedHeader = 128
	// maxIgnoredNames bounds the names that are remembered per stream.
	maxIgnoredNames = 8
)

// ignoredHeaders records the Holdfast headers that had no effect on a stream during this term.
type ignoredHeaders struct {
	publishes uint64
	names     []string
}

func (h *ignoredHeaders) add(header []byte) {
	h.publishes++
	for name := range jsapi.UnknownHoldfastHeaders(header) {
		if len(h.names) == maxIgnoredNames {
			return
		}
		name = name[:min(len(name), maxLoggedHeader)]
		if !slices.ContainsFunc(h.names, func(known string) bool { return known == string(name) }) {
			h.names = append(h.names, string(name))
		}
	}
}

// notes returns a copy for stream info and reports, or nil if h is nil.
func (h *ignoredHeaders) notes() *jsapi.StreamNotes {
	if h == nil {
		return nil
	}
	noun := "publishes"
	if h.publishes == 1 {
		noun = "publish"
	}
	return &jsapi.StreamNotes{
		IgnoredPublishes: h.publishes, IgnoredHeaders: slices.Clone(h.names),
		Warnings: []string{fmt.Sprintf(
			"Ignored %s on %d %s, because this stream is not a job queue. Only %s has an effect here; "+
				`for delays, priorities, keys and tenants, create a queue with "holdfast queue add".`,
			strings.Join(h.names, ", "), h.publishes, noun, jsapi.HdrHoldfastAck)},
	}
}

// noteUnknownHeader counts a publish with a Holdfast header that has no effect, and warns once per stream and term.
// The header is stored all the same, because workers forward the headers they receive.
func (st *stream) noteUnknownHeader(header []byte) {
	st.e.mgr.counts.unknownHeaders.Add(1)
	if st.ignored == nil {
		st.ignored = new(ignoredHeaders)
		name, hint := jsapi.UnknownHoldfastHeader(header)
		st.e.Log.Warn("a message header is stored but has no effect; "+hint,
			zap.String("account", st.account.Name), zap.String("stream", st.name),
			zap.String("header", name[:min(len(name), maxLoggedHeader)]))
	}
	st.ignored.add(header)
}
