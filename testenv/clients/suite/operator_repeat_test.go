package suite

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// repeatIfAdvised follows the advice to repeat a redrive, but only if the repair has left no other fault that a repeat
// would hide. The remedies follow it as they follow any repair.
func (o *operator) repeatIfAdvised(w way, targets, before family) {
	now := o.snapshot()
	advised := o.findAdvised(targets, before, now)
	if len(advised) == 0 || o.hasUnexplainedJob(advised, before, now) {
		return
	}
	o.facts = append(o.facts, "outcome: a tree needs a repeated redrive")
	o.note("a job has started before its children came back: %v", now)
	isAdvised := func(m *member) bool { return slices.Contains(advised, m) }
	for _, top := range now.filter((*member).isTopmostLetter) {
		if !slices.ContainsFunc(top.withDescendants(), isAdvised) {
			continue
		}
		mayFail := o.overridden
		o.locked(func() {
			causes := slices.Concat(o.ownCauses(top, now), o.causesAbove(top, now))
			mayFail = mayFail || len(causes) > 0 || (w.name != byHandle && len(o.causesBelow(top, now)) > 0)
		})
		if o.use("repeat", w, top).failed && !mayFail {
			o.violate("an advised repeat fails", "%v", top)
		}
	}
	o.settle()
}

// findAdvised returns the jobs that have died of this race, as the server has warned: a child dies of a replayed failure
// between two requests. The second request brings it back, but its parent has seen the failure, and cancels it by dying.
func (o *operator) findAdvised(targets, before, now family) family {
	hasReplayed := func(was *member) bool {
		later, call := now.find(was).lives[len(was.lives):], was.fatalCall()
		return call != "" && len(later) > 0 && fatalCallOf(later[0]) == call && o.hasActed(was, call)
	}
	cameBackTwice := func(was *member) bool {
		m, lives := now.find(was), len(was.lives)
		return m.isCancelled() && len(m.lives) >= lives+2 && m.lives[lives].State == jsapi.JobDead &&
			slices.ContainsFunc(was.withDescendants(), hasReplayed)
	}
	return now.filter(func(m *member) bool {
		advice := cause(fmt.Sprintf("job %d may fail, because it started before [a-z :,]* repeat the redrive", m.Seq))
		isChild := func(was *member) bool { return now.find(was).parent == m }
		return m.hasLetter() && slices.ContainsFunc(before.filter(isChild), cameBackTwice) &&
			slices.ContainsFunc(targets, func(target *member) bool { return target.answer.names(advice) })
	})
}

// hasUnexplainedJob reports whether a repairable job has not come back, was cancelled by anything but an ancestor's death,
// or has died of anything but the race, a replayed failure or a dead child.
func (o *operator) hasUnexplainedJob(advised, before, now family) bool {
	isRepairable := func(m *member) (repairable bool) {
		o.locked(func() { repairable = len(o.causesBelow(m, now))+len(o.causesAbove(m, now)) == 0 })
		return repairable
	}
	wasLeftBehind := func(was *member) bool {
		m := now.find(was)
		return (was.hasLetter() || was.isCancelled()) && m.Seq == was.Seq && m.State == was.State && isRepairable(m)
	}
	wasCancelledWrongly := func(m *member) bool {
		return m.isCancelled() && isRepairable(m) &&
			!slices.ContainsFunc(m.ancestors().filter((*member).cancelsChildren), (*member).hasLetter)
	}
	diedOfAnotherFault := func(m *member) bool {
		if !m.hasLetter() || !isRepairable(m) {
			return false
		}
		isInjected := len(m.Errors) > 0 && strings.Contains(m.Errors[len(m.Errors)-1].Text, "injected failure")
		isReplayed := m.fatalCall() != "" && o.hasActed(m, m.fatalCall())
		isExplained := slices.Contains(advised, m) || isReplayed || slices.ContainsFunc(m.children, (*member).hasLetter)
		return !isInjected || !isExplained
	}
	return slices.ContainsFunc(before, wasLeftBehind) || slices.ContainsFunc(now, wasCancelledWrongly) ||
		slices.ContainsFunc(now, diedOfAnotherFault)
}
