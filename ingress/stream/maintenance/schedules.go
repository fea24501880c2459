package maintenance

import (
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const outcomes = publish.FiringLate + 1

// Firings counts the committed firings of schedules, indexed by publish.Firing.
type Firings [outcomes]atomic.Uint64

// fire plans the firing of a schedule.
func (o *timerOp) fire(s *plan.Stream, m *record.Message, due int64, step *step) {
	outcome, err := o.out.Fire(s, m, due, step.count)
	o.fired[outcome]++
	if t := o.t; err != nil && !t.warnedOfFiring {
		t.warnedOfFiring = true
		t.g.Log.Warn("skipped a firing of a schedule; further ones of this stream are only counted",
			zap.String("stream", t.st.Row.Name), zap.String("schedule", m.Subject), zap.Error(err))
	}
}

func (o *timerOp) countFirings() {
	o.t.st.SkippedFirings += o.fired[publish.FiringDuplicate] + o.fired[publish.FiringRejected] + o.out.MissedFirings
	for outcome, n := range o.fired {
		o.t.runner.firings[outcome].Add(n)
	}
}
