package suite

import (
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A cause is a valid reason why a redrive cannot finish a job. Its value is the pattern by which an answer names it.
type cause string

const (
	hasFailureJob cause = "failure (task|job)"
	wasHandled    cause = "handled"
	wasCancelled  cause = "(was |were |batch_)cancelled"
	wasDeleted    cause = "deleted|removed|expired"
	// If a unique name becomes free between two redrives, the second finds a descendant that has started too early.
	isDuplicate cause = "unique|started before its failed children"
	// unnamedCause matches the answers that only count the skipped jobs, or name the command that explains them.
	unnamedCause cause = `^{"redriven": ?\d+, ?"skipped": ?[1-9]\d*}|says why`
)

func (a answer) names(causes ...cause) bool {
	return slices.ContainsFunc(causes, func(c cause) bool { return match("", a.text, string(c)) == nil })
}

// ownCauses returns why a job that has ended must not run again.
func (o *operator) ownCauses(m *member, all family) (causes []cause) {
	if m.FailureSeq != 0 {
		causes = append(causes, hasFailureJob)
	}
	if o.reached[m.id()] {
		causes = append(causes, wasCancelled)
	}
	if m.State == jsapi.JobDead && !m.hasLetter() {
		causes = append(causes, wasDeleted)
	}
	mayReturn := func(other *member) bool {
		return other.State != jsapi.JobDone && other.Reason != jsapi.JobReasonReplaced
	}
	isRival := func(other *member) bool { return other.unique == m.unique && other != m }
	if m.unique != "" && slices.ContainsFunc(all.filter(mayReturn), isRival) {
		causes = append(causes, isDuplicate)
	}
	for child := m; child.parent != nil; child = child.parent {
		if child.parent.FailureSeq != 0 || o.rescued[child.mapName()] || o.hasActedForGood(child.parent, child.mapName()) {
			causes = append(causes, wasHandled)
		}
	}
	return causes
}

// causesBelow returns why a job, or a descendant whose result it needs, cannot be finished.
func (o *operator) causesBelow(m *member, all family) (causes []cause) {
	switch {
	case m.State == jsapi.JobDone:
		return nil
	case m.Reason == jsapi.JobReasonReplaced:
		return []cause{wasCancelled}
	case !m.isLive():
		causes = o.ownCauses(m, all)
	}
	for _, child := range m.children {
		if !o.rescued[child.mapName()] && !o.abandoned[child.id()] {
			causes = append(causes, o.causesBelow(child, all)...)
		}
	}
	return causes
}

// causesAbove returns why the end of an ancestor has cancelled a job's batch for good, or will do so.
func (o *operator) causesAbove(m *member, all family) (causes []cause) {
	for _, ancestor := range m.ancestors().filter((*member).cancelsChildren) {
		if blocked := o.causesBelow(ancestor, all); ancestor.State == jsapi.JobDone || len(blocked) > 0 {
			causes = append(append(causes, blocked...), wasCancelled)
		}
	}
	return causes
}

// checkRepair requires that each redriven job is done, or that the answer has given a true reason why it is not.
func (o *operator) checkRepair(w way, targets, before family) {
	after := o.snapshot()
	o.note("at the end: %v", after)
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, m := range targets {
		end, reply := after.find(m), m.answer
		for _, other := range targets {
			if other.Seq == end.RedrivenWith { // the redrive that has moved a job is the one that warns of it
				reply.text += " " + other.answer.text
			}
		}
		above := o.causesAbove(m, before)
		causes := slices.Concat(o.causesBelow(m, before), above)
		mayThrow := len(o.ownCauses(m, before))+len(above) > 0
		explains := reply.names(hasFailureJob, wasHandled, wasCancelled, wasDeleted, isDuplicate, unnamedCause)
		switch {
		case o.overridden && m.parent != nil: // it may belong to a map that its parent has forgotten
		case reply.failed && end.State == jsapi.JobDone:
			o.violate("a redrive fails although the job finishes", "%v", end)
		case end.State == jsapi.JobDone:
			o.facts = append(o.facts, "outcome: a redriven job is done")
		case end.Seq != m.Seq && end.isCancelled() && slices.ContainsFunc(end.ancestors(), (*member).hasEndedItsChildren):
			o.facts = append(o.facts, "outcome: an ancestor finishes before a redriven job that it does not need")
		case len(causes) == 0 && !o.overridden && explains:
			o.violate("a redrive is refused without a true reason", "%v", end)
		case len(causes) == 0 && !o.overridden:
			o.violate("a redrive leaves a repairable job unfinished", "%v", end)
		case end.Seq != m.Seq && len(above) > 0: // an ancestor has cancelled it, or a child of it, since
		case !explains:
			o.violate("a redrive does not say why it cannot succeed", "%v, because of %q", end, causes)
		case !o.overridden && !reply.names(append(causes, unnamedCause)...):
			o.violate("a redrive gives a false reason", "%v, because of %q", end, causes)
		case !o.overridden && w.name == byHandle && reply.failed && !mayThrow:
			o.violate("a handle throws where it may only warn", "%v", end)
		default:
			o.facts = append(o.facts, "outcome: a redrive says why it cannot succeed")
		}
	}
	for _, root := range before.filter(func(m *member) bool { return m.parent == nil && m.isLive() }) {
		if end := after.find(root); end.State != jsapi.JobDone && !o.overridden && len(o.causesBelow(root, before)) == 0 {
			o.violate("a repairable tree does not finish", "%v", end)
		}
	}
}

// markCancelled records the jobs that a cancel has reached.
func (o *operator) markCancelled(w way, target *member) {
	if w.reach == nil || target.answer.failed {
		return
	}
	all := o.snapshot()
	now := all.find(target)
	now.answer = target.answer
	for _, m := range w.reach(now, all) {
		o.reached[m.id()] = true
	}
	mayHaveCascaded := func(m *member) bool { return m.cancelsChildren() && (!m.isLive() || len(m.lives) > 1) }
	if now.isCancelled() && o.reached[now.id()] && !slices.ContainsFunc(now.ancestors(), mayHaveCascaded) {
		o.cancelled[now.id()] = true
	}
}

// markReplaced records, before a job's first replacement, whether that job must finish.
func (o *operator) markReplaced(target *member, all family) {
	for _, m := range all {
		if _, known := o.mustFinish[m.id()]; !known && m.unique == target.unique {
			o.mustFinish[m.id()] = o.outlastsReplacement(m)
		}
	}
}

// outlastsReplacement reports whether a job has saved enough to continue if it is replaced.
func (o *operator) outlastsReplacement(m *member) bool {
	switch {
	case m.Journal == nil || strings.HasSuffix(m.task, droppedWord):
		return false
	case strings.HasSuffix(m.task, finishingWord):
		return true
	}
	return m.unique != "" && slices.ContainsFunc(o.journal(m.Seq), func(e entry) bool {
		return e.Kind == "map" || (e.Kind == "step" && e.State != "retrying")
	})
}

// checkEffect requires that an action on a tree at rest has done what it is for.
func (o *operator) checkEffect(verb string, w way, target *member) {
	now := o.snapshot().find(target)
	switch {
	case verb == "redrive", verb == "override", verb == "undo": // operator.undo has checked the last
	case verb == "forget" && target.hasLetter(): // it is a redrive
	case target.answer.failed:
		o.violate("an action fails", "%s by %s: %v", verb, w.name, now)
	case verb == "skip" && now.State != jsapi.JobDone, verb == "cancel" && now.isLive():
		o.violate("an action has no effect", "%s by %s: %v", verb, w.name, now)
	case verb == "replace" && now.isLive() && !o.outlastsReplacement(now):
		o.violate("an action has no effect", "%s by %s: %v", verb, w.name, now)
	case w.children && target.isLive() && slices.ContainsFunc(now.children, (*member).isLive):
		o.violate("a cancel leaves children", "%s: %v", w.name, now.children)
	}
}

// checkHistory checks the rules that hold at all times.
func (o *operator) checkHistory(all family) {
	o.checkSteps(all)
	for _, m := range all {
		if m.State == jsapi.JobDone && !o.skipped[m.id()] {
			o.checkComplete(m, all)
		}
		if o.overridden {
			continue
		}
		if o.mustFinish[m.id()] && m.Reason == jsapi.JobReasonReplaced {
			o.violate("a replacement drops a job that must finish", "%v", m)
		}
		if o.cancelled[m.id()] && !m.isCancelled() {
			o.violate("a cancelled job runs again", "%v", m)
		}
		for _, undone := range append(m.ancestors(), m) {
			isEarlier := func(life *jsapi.JobInfo) bool { // a life that has saved nothing has no step to undo
				return life.FailureSeq != 0 && life.FailureSeq < m.Seq && life.Journal != nil
			}
			if len(m.lives) > 1 && !o.restarted[undone.id()] && slices.ContainsFunc(undone.lives, isEarlier) {
				o.violate("a job is redriven after a failure job", "%v, after that of %v", m, undone)
			}
		}
	}
}

// checkSteps requires that no saved step has run again. The step that a cancel interrupts may not have been saved.
func (o *operator) checkSteps(all family) {
	cancelled := map[uint64]bool{}
	for _, m := range all {
		for _, life := range m.lives {
			cancelled[life.Seq] = life.State == jsapi.JobCancelled
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(o.executions)) {
		executions, allowed := o.executions[name], 1
		for _, forgotten := range o.forgotten {
			if name == forgotten || strings.HasPrefix(name, forgotten+"/") || strings.HasPrefix(name, forgotten+".") {
				allowed++
			}
		}
		for _, e := range executions[:len(executions)-1] {
			if len(executions) > allowed && !e.saved && cancelled[e.seq] {
				allowed++
				o.facts = append(o.facts, "outcome: a step that a cancel has interrupted runs again")
			}
		}
		if len(executions) > allowed {
			o.violate("a saved step runs again", "%s ran %d times", name, len(executions))
		}
	}
}

// checkComplete requires that a job which is done has run its steps, and that the children which it needs are done.
func (o *operator) checkComplete(m *member, all family) {
	for place, s := range m.code.calls() {
		name, ran := m.name+"/"+place, false
		o.locked(func() { ran = len(o.executions[name]) > 0 })
		children := m.children.filter(func(c *member) bool { return c.mapName() == name })
		if len(children) == 0 { // the only child was a duplicate, so the job with its unique name stands in for it
			children = all.filter(func(other *member) bool { return other.unique == name })
		}
		done := children.filter((*member).hasReturned)
		isStep := s.do == "step" || s.do == "bug"
		if (isStep && !ran) || (s.do == "map" && len(done) < len(s.children)) {
			o.violate("a job is done without its work", "%v lacks %s", m, name)
		}
	}
}
