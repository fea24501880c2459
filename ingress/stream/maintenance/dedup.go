package maintenance

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// Bounds of the removal of message ids that have left their window.
const (
	// TrimEvery is the pause between two trims of one stream: ids that leave their
	// window meanwhile go together.
	TrimEvery = int64(time.Second)
	TrimStep  = 4096
)

// trimmer removes the message ids of a stream that are past its window. It has a
// timer, or an operation on its way, only while the stream has message ids.
type trimmer struct {
	tasks  *Tasks
	active bool
}

// watchIDs begins to trim if the stream has message ids.
func (t *Tasks) watchIDs(s *plan.Stream) {
	if window := int64(t.st.Config().Duplicates); window > 0 && s.HasIDs() && !t.ids.active {
		t.ids.active = true
		t.g.Timers.Set(&t.ids, jsapi.After(t.g.Term.Now(), window))
	}
}

// Due implements leader.Timer.
func (m *trimmer) Due(now int64) {
	t := m.tasks
	if !t.loaded && !t.st.Gone {
		t.g.Timers.Set(m, now+dueScanPause)
		t.load()
		return
	}
	if t.st.Gone {
		m.active = false
		return
	}
	window := int64(t.st.Config().Duplicates)
	if window <= 0 {
		m.active = false
		return
	}
	t.st.SubmitBackground(&trimOp{t: t, until: t.g.Clock.Timeline().Unshift(now - window)})
}

type trimOp struct {
	plan.OpBase
	t     *Tasks
	until int64
	n     int
	next  int64
}

// Plan implements plan.Op.
func (o *trimOp) Plan(p *plan.Planner) uint64 {
	o.n, o.next = 0, 0
	s := o.t.st.Plan()
	if s == nil || o.t.st.Gone {
		return 0
	}
	o.n, o.next = s.TrimDedup(o.until, TrimStep)
	if o.n == 0 {
		return 0
	}
	return p.OpenEnvelope()
}

// Done implements plan.Op.
func (o *trimOp) Done(*plan.Planner) {
	t := o.t
	s := t.st.Plan()
	switch {
	case s == nil || t.st.Gone || !s.HasIDs():
		t.ids.active = false
	case o.n >= TrimStep:
		t.st.SubmitBackground(&trimOp{t: t, until: o.until})
	default:
		t.g.Timers.Set(&t.ids, max(t.expiry(o.next, int64(t.st.Config().Duplicates)), t.g.Term.Now()+TrimEvery))
	}
}

// Fail implements plan.Op.
func (o *trimOp) Fail(bool) {}
