package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// Rollup removes many messages in steps. The publish calls Plan and Done for the first step, from its own Plan and Done.
type Rollup interface {
	plan.Op
	// Cancel is called instead of Done if the publish is planned again.
	Cancel()
}

// Purged notifies the consumers of a stream of a rollup.
type Purged interface {
	// Hush is called when the removal of a message is planned. Consumers then send no advisory for that removal.
	Hush(seq uint64)
	// Purged is called with the purged subject ("" for all) when the purge is applied.
	Purged(subject string)
}

func (t *Target) allowsRollups() bool { return t.Config.AllowRollup && !t.Config.DenyPurge }

// reserveRollup sets o.rollup if the message rolls up a subject with wildcards, which is a filter as in JetStream. If the
// stream has too many purges in progress, it sets o.err and returns false. seq is the sequence that the message will get.
// A job queue's schedule replaces only itself, so it needs no reservation.
func (o *Op) reserveRollup(s *plan.Stream, seq uint64) bool {
	kind, _ := o.parsed.RollupKind()
	isJobSchedule := o.target.jobs != nil && len(o.parsed.Schedule) > 0
	rollsUpFilter := kind == jsapi.RollupSubject && jsapi.HasWildcards(o.subject)
	if !rollsUpFilter || o.target.Rollup == nil || isJobSchedule {
		return true
	}
	o.rollup = o.target.Rollup(o.subject, seq, o.sendReply)
	if o.rollup == nil {
		o.updateQuota(s) // releases the charge of chargeQuotaAndCheckLimits
		o.err = jsapi.NewError(jsapi.CodeStreamTooManyRequests)
	}
	return o.rollup != nil
}

// rollUpSubject removes the messages of the subject below seq: a few at once, and many in steps if a purge is available.
func (o *Op) rollUpSubject(p *plan.Planner, s *plan.Stream, seq uint64) {
	if o.target.Rollup != nil && s.SubjectStat(o.subject).Count > maxInlineRemovals && !jsapi.HasWildcards(o.subject) {
		o.rollup = o.target.Rollup(o.subject, seq, o.sendReply)
	}
	if o.rollup == nil {
		trimSubject(s, o.subject, 1, o.target.Hear)
		return
	}
	o.rollup.Plan(p)
}
