package ingress

import "github.com/holdfast-mq/holdfast/ingress/internal/leader"

// observeOutages records whether workers can reach this engine now. leading is whether its lease is valid.
func (e *engine) observeOutages(leading bool) {
	subscribed := false
	select {
	case <-e.serving:
		subscribed = true
	default:
	}
	e.Outages.Observe(leader.Health{
		Now: e.Clock.Now(), Serving: leading && subscribed && e.handoff == nil,
		Committing: !e.Planner.Idle(), Applied: e.Planner.AppliedTick(), NextTimer: e.Timers.Next(),
	})
}
