package ingress

import (
	"container/list"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/accounts"
	"github.com/holdfast-mq/holdfast/ingress/internal/consumer"
	"github.com/holdfast-mq/holdfast/ingress/internal/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/internal/maintenance"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/internal/republish"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// stream is a stream that an engine leads. It is loaded on first touch, and may be unloaded when it is idle:
// then only its directory row, subscriptions and timers are here.
type stream struct {
	leader.Stream

	e         *engine
	name      string // as row has it; never written again, for other goroutines
	acct      *accounts.Account
	subs      []subscription
	busy      bool     // a step of creation, update or deletion is under way
	lastNames []string // of the consumers, when it was deleted
	// deleting are the delete calls to answer when the stream is gone; held is what they
	// count in the group's budget.
	deleting []*request.Call
	held     int

	// subscribed is set from subscribe until the deletion of the stream begins.
	subscribed atomic.Bool

	ignored *ignoredHeaders // nil until a publish has one
	unacked int             // publishes in flight that get no PubAck; see awaitUnacked

	loaded   bool
	deferred bool          // a load was put off for lack of time, which happens once per load
	loading  *loading      // nil unless a load is in progress
	tracked  *list.Element // in unloader.loaded
	usedAt   int64         // see leader.Group.Arrived
	idle     *storedReport // nil while it is loaded, and until a report asks for it
	// shown is the description that is applied.
	shown     *plan.StreamDescription
	consumers *consumer.Set // engine.noConsumers until the description is loaded
	tasks     *maintenance.Tasks
	dead      *deadletter.Queue // see deadLetters
	closed    *jsapi.Error      // the reply to every publish, if the stream accepts none
	purges    api.Slots         // the purges that are under way
	parts     *importParts      // see usePart
}

// use puts a description in force.
func (st *stream) use(d *plan.StreamDescription) {
	st.Created, st.closed = d.Created, rejectPublishes(d.Config)
	levels, _ := jsapi.StreamAckLevels(d.Config) // judged when the stream was created
	*st.Target = publish.Target{
		ID: st.Row.ID, Config: d.Config, Levels: levels, IDsExpired: d.IDsExpired, Import: d.Import,
		Domain: st.e.srv.cfg.Domain, Floor: st.e.srv.cfg.MinAck, Full: st.e.srv.cfg.Full, Hear: st.consumers, Ages: st.tasks,
		Rollup: st.rollup,
		Acked:  st.e.noteAck,
		Needed: st.consumers.Needed,
		Quota:  st.e.srv.quota.Meter(&st.Row),

		Require: st.e.Features.Require,
	}
	st.Target.UseTransforms(st)
	st.Target.UseJobs(st.acct.MaxPayload)
	st.consumers.UseJobs()
	if s := st.Plan(); s != nil {
		s.SetTimerRule(publish.TimerRule(d.Config))
	}
}

// replier answers the publishes of a stream. As a single pointer it becomes an interface without an allocation.
type replier struct{ *stream }

// Reply implements publish.Replier.
func (r replier) Reply(subject string, header, body []byte) {
	r.e.srv.counts.answers.Add(1)
	r.acct.Send(subject, header, body)
}

// Provisional implements publish.Replier.
func (r replier) Provisional(subject string, header, body []byte) bool {
	if r.e.Term.Check() != nil || !r.acct.Post(&ports.Outgoing{Subject: subject, Header: header, Body: body, Fenced: true}) {
		return false
	}
	r.e.srv.counts.answers.Add(1)
	return true
}

// onPublish passes a client's publish to the engine. It runs on the connection's goroutine.
func (st *stream) onPublish(m *ports.Msg) {
	if st.acct.Uplink && st.rejectOversized(m) {
		return
	}
	if gate := st.e.handover; !gate.Active() || !gate.Intercept(describePublish(st, m)) {
		st.enqueuePublish(m)
	}
}

func (st *stream) enqueuePublish(m *ports.Msg) {
	ev := event{kind: evPublish, stream: st, msg: m, at: time.Now()}
	switch st.e.q.offer(ev, ports.Size(m)) {
	case full:
		st.e.srv.overloaded(st.e.Term, &ev)
	case closed:
		st.e.srv.unplanned(&ev)
	case taken:
	}
}

// served are the subjects whose messages are the stream's: while an update of them
// is not finished its row holds the old and the new ones.
func (st *stream) served() []string {
	if st.Row.Phase == record.StreamLive && st.Row.Request != nil && st.loaded {
		return st.shown.Config.Subjects
	}
	return st.Row.Subjects
}

// stored tells the consumers of new applied messages, or of a first sequence that moved.
func (st *stream) stored(s *plan.Stream) {
	if !st.loaded {
		return
	}
	st.consumers.Show(s)
	st.tasks.Watch(s)
	if s.TakeDead() {
		st.tasks.Sweep(plan.SweepCursor{})
	}
}

// Republish implements publish.Republisher.
func (st *stream) Republish(subject string, header, body []byte) {
	st.e.srv.copies.Add(st.Row.ID, &republish.Copy{
		Outgoing: ports.Outgoing{Subject: subject, Header: header, Body: body}, Account: st.acct, Stream: st.name,
	})
}
