package consumer

import (
	"cmp"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// pauseYears is the length of a pause without an end, which JetStream does not have.
const pauseYears = 100

// Edit is a validated change that a JOB.CONFIGURE makes to one consumer.
type Edit struct {
	c        *consumer
	cfg      *jsapi.ConsumerConfig
	changes  *declare.Changes
	moveJobs func() // those of the released tasks, or nil
}

// PrepareEdits merges changes into the planned configurations of a job queue's consumers. It plans nothing.
func (st *Set) PrepareEdits(changes *declare.Changes) (edits []Edit, bad *jsapi.Error) {
	if len(changes.Consumer)+len(changes.Release) == 0 && changes.Paused == nil && changes.LiftHold == nil {
		return nil, nil
	}
	for name, c := range st.consumers {
		if c.gone || name != cmp.Or(changes.Service, name) {
			continue
		}
		edit := Edit{c: c, cfg: c.cfg.Clone(), changes: changes}
		if bad := edit.merge(st, changes); bad != nil {
			return nil, bad
		}
		edits = append(edits, edit)
	}
	switch {
	case len(edits) > 0:
		return edits, nil
	case changes.Service != "":
		return nil, ErrNoService(changes.Service)
	}
	return nil, jsapi.WithText(jsapi.CodeStreamNotFound, "the queue has no consumer yet: send JOB.DECLARE first")
}

// ErrNoService is the reply to a JOB.CONFIGURE that names an unknown service.
func ErrNoService(name string) *jsapi.Error {
	return jsapi.WithText(jsapi.CodeConsumerNotFound, fmt.Sprintf(
		`there is no service %.64q: start one of its workers, or run "holdfast queue service add"`, name))
}

func (e *Edit) merge(st *Set, changes *declare.Changes) (bad *jsapi.Error) {
	if bad := st.patchFor(e.cfg, changes).Apply(e.cfg, &e.cfg.Metadata); bad != nil {
		return bad
	}
	st.markOwnSettings(e.cfg, changes)
	if len(changes.Release) > 0 {
		filters, bad := declare.ReleaseTasks(st.Config(), e.cfg, changes.Release)
		if bad == nil {
			bad = st.CheckFilters(e.cfg)
		}
		if bad == nil {
			e.moveJobs, bad = e.c.jobs.PrepareRelease(filters)
		}
		if bad != nil {
			return bad
		}
	}
	if changes.Paused != nil {
		e.cfg.PauseUntil = nil
		if *changes.Paused {
			e.cfg.PauseUntil = new(st.scheduler.Wall().AddDate(pauseYears, 0, 0))
		}
	}
	env := st.Group.Quota.Limits().ConsumerEnv(st.Row.Account, st.Config())
	env.StoredMetadata = e.c.cfg.Metadata
	e.cfg, bad = jsapi.CheckConsumerConfig(e.cfg, env)
	if bad == nil {
		e.cfg = e.cfg.WithStaticMetadata()
	}
	return bad
}

// Plan plans the change, in the same Op.Plan as PrepareEdits. It reports whether Changes.LiftHold has ended a hold.
func (e *Edit) Plan(p *plan.Planner) (lifted bool) {
	e.c.describe(p, &plan.ConsumerDescription{Config: e.cfg, Created: e.c.created, Nameless: e.c.nameless})
	if e.moveJobs != nil {
		e.moveJobs()
	}
	if tenant := e.changes.LiftHold; tenant != nil {
		lifted = e.c.jobs.LiftHold(*tenant)
	}
	if paused := e.changes.Paused; paused != nil && !*paused {
		e.c.jobs.LiftHolds()
	}
	return lifted
}

// WhenMoved calls reply once the jobs of the tasks that the edits release have moved, or that wait has timed out.
func (st *Set) WhenMoved(ac *api.Call, edits []Edit, reply func()) {
	for _, e := range edits {
		if e.moveJobs != nil {
			st.whenCounted(ac, []*consumer{e.c}, reply)
			return
		}
	}
	reply()
}

// Done follows the commit of the change.
func (e *Edit) Done() {
	end := func(cfg *jsapi.ConsumerConfig) time.Time { return *cmp.Or(cfg.PauseUntil, new(time.Time)) }
	if until := end(e.cfg); e.c.appliedCfg != nil && !until.Equal(end(e.c.appliedCfg)) {
		e.c.advisePause(until, !until.IsZero())
	}
	e.c.appliedCfg = e.cfg
	e.c.logUnitWarnings()
}

// Warnings describes the likely mistakes in the changed configuration.
func (e *Edit) Warnings() []string { return SettingWarnings(e.cfg) }

// SettingWarnings describes the likely mistakes in the configuration of a job queue's consumer. A burst without its rate is
// no error, because a program that does not know of bursts must still be able to remove a rate.
func SettingWarnings(cfg *jsapi.ConsumerConfig) []string {
	warnings := UnitWarnings(cfg)
	check := func(burst int, burstKey, rateKey string) {
		if burst > 1 && cfg.Metadata[rateKey] == "" {
			warnings = append(warnings,
				fmt.Sprintf("%s has no effect without %s. Set that rate, or a burst of 1.", burstKey, rateKey))
		}
	}
	burst, tenantBurst := cfg.JobBursts()
	check(burst, jsapi.MetaBurst, jsapi.MetaRate)
	check(tenantBurst, jsapi.MetaTenantBurst, jsapi.MetaTenantRate)
	return warnings
}
