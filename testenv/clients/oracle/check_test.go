package oracle

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

// errChanged is the violation that users notice: a step has acted on something that a later run contradicts.
var errChanged = errors.New("a committed observation changed")

// checkTrace returns the first violation in the trace of a case.
func checkTrace(c testCase, d dialect, t trace) error {
	r := startReference(c.Program)
	if err := cmp.Or(checkCommitted(t), checkAgainstReference(r, t)); err != nil {
		return err
	}
	if len(c.Faults) > 0 && t.count("write") >= c.Faults[0].Write && t.count(c.Faults[0].Kind) == 0 {
		return errors.New("the driver did not inject the fault")
	}
	if err := checkOutput(t); c.Emit && err != nil {
		return err
	}
	waits := waitChecker{dialect: d, calls: r.calls, inputs: slices.Clone(c.Inputs), began: map[string]float64{}}
	return cmp.Or(checkSaved(t), checkSteps(r.calls, t), waits.check(t))
}

// checkCommitted requires that the observations that led to the start of a step stay true.
func checkCommitted(t trace) error {
	calledWith, startedWith, committed := map[string]string{}, map[string]string{}, map[string]string{}
	for _, e := range t.Events {
		switch e.Type {
		case "call":
			if seen, ok := startedWith[e.Name]; ok && seen != e.Seen {
				return fmt.Errorf("%w: %s started after %s and now follows %s", errChanged, e.Name, seen, e.Seen)
			}
			calledWith[e.Name] = e.Seen
		case "start":
			startedWith[e.Name] = calledWith[e.Name]
			for observation := range strings.SplitSeq(calledWith[e.Name], ";") {
				name, text, _ := strings.Cut(strings.TrimLeft(observation, "(,)"), "=")
				committed[name] = text
			}
		case "see":
			if text, ok := committed[e.Name]; ok && text != e.Text {
				return fmt.Errorf("%w: %s was %s and now is %s", errChanged, e.Name, text, e.Text)
			}
		}
	}
	return nil
}

// checkAgainstReference gives the reference each outcome when the handler first sees it. All runs must agree with that one run.
func checkAgainstReference(r *reference, t trace) error {
	ended := map[string]bool{}
	for _, e := range t.Events {
		switch c, called := r.calls[e.Name]; {
		case e.Type == "call" && (!called || c.seen != e.Seen):
			return fmt.Errorf("the reference does not call %s after %q", e.Name, e.Seen)
		case e.Type == "see" && !ended[e.Name]:
			ended[e.Name] = true
			r.endCall(e.Name, e.Text)
		case e.Type == "end" && (r.result == nil || r.result.seen != e.Seen):
			return fmt.Errorf("the handler ends with %q, and the reference with %+v", e.Seen, r.result)
		}
	}
	if t.count("end") == 0 || t.State != map[bool]string{false: "done", true: "dead"}[r.result.failed] {
		return fmt.Errorf("the job is %s, and the reference's result is %+v", t.State, r.result)
	}
	return nil
}

// checkSaved requires that an outcome is saved before the handler sees it, and is final unless the handler never sees it.
func checkSaved(t trace) error {
	saved, seen := map[string]string{}, map[string]bool{}
	for _, e := range t.Events {
		if e.Type == "see" {
			seen[e.Name] = true
		}
		if e.Type == "see" && saved[e.Name] != e.Text {
			return fmt.Errorf("the handler sees %s=%s, and the journal has %q", e.Name, e.Text, saved[e.Name])
		}
		if e.Type == "start" && saved[e.Name] != "" {
			return fmt.Errorf("the saved step %s runs again", e.Name)
		}
		for _, entry := range e.entries {
			if returnsMessage := entry.Kind == "forget" && entry.Topic != ""; returnsMessage && !seen[entry.Name] {
				delete(saved, entry.Name)
			}
			if saved[entry.Name] != "" {
				return fmt.Errorf("%s gets an entry after its outcome", entry.Name)
			}
			if entry.isOutcome() {
				saved[entry.Name] = entry.text
			}
		}
	}
	return nil
}

// rounding is the difference in milliseconds that a driver's clock may have from its server's.
const rounding = 1

// checkSteps checks the steps' retries, and that only a crash loses a try.
func checkSteps(calls map[string]call, t trace) error {
	executions, tries, due := map[string]int{}, map[string]int{}, map[string]float64{}
	unsaved, calledAfterStop, stopped := map[string]bool{}, map[string]bool{}, math.Inf(1)
	for _, e := range t.Events {
		switch e.Type {
		case "run":
			stopped = math.Inf(1)
		case "stop":
			stopped = min(stopped, e.Time)
		case "crash":
			clear(unsaved)
		case "call":
			calledAfterStop[e.Name] = e.Time >= stopped
		case "start":
			switch {
			case unsaved[e.Name]:
				return fmt.Errorf("a try of %s was lost without a crash", e.Name)
			case e.Time < due[e.Name]-rounding:
				return fmt.Errorf("%s is retried before its backoff ends at %.0f", e.Name, due[e.Name])
			case calledAfterStop[e.Name] || e.Time > stopped:
				return fmt.Errorf("a stopping worker starts %s", e.Name)
			}
			executions[e.Name]++
			unsaved[e.Name] = true
		}
		for _, entry := range e.entries {
			if name := entry.Name; entry.Kind == "step" {
				tries[name]++
				unsaved[name], due[name] = false, e.Time+entry.MS
				if got, want := entry.State+" "+entry.text, calls[name].describeTry(executions[name], tries[name]); got != want {
					return fmt.Errorf("try %d of %s is saved as %q, want %q", tries[name], name, got, want)
				}
			}
		}
	}
	return nil
}

// describeTry returns the state and the text of a step's entry. Tries count only the executions that were saved.
func (n node) describeTry(execution, try int) string {
	switch {
	case execution > n.Fails:
		return fmt.Sprint("done v", execution)
	case n.Permanent || (try >= n.Attempts && !n.Held):
		return fmt.Sprint("failed e", execution)
	default:
		return fmt.Sprint("retrying e", execution)
	}
}

// maxDelay is how late a healthy worker may notice an event, in milliseconds. It polls each second while a step runs.
const maxDelay = 2500

// A waitChecker requires that each wait ends with its earliest event, neither early nor late.
type waitChecker struct {
	dialect
	calls  map[string]call
	inputs []input            // without the messages that were taken
	began  map[string]float64 // when each open wait was saved
}

func (w *waitChecker) check(t trace) error {
	healthySince, calledAt := 0.0, map[string]float64{}
	for _, e := range t.Events {
		for name, began := range w.began {
			if at, _ := w.firstEvent(name); e.Time > max(at, began, healthySince)+maxDelay {
				return fmt.Errorf("%s still waits at %.0f, although its event was at %.0f", name, e.Time, at)
			}
		}
		switch e.Type {
		case "end":
			return nil // the handler's end drops its waits
		case "crash", "stop":
			healthySince = math.Inf(1)
		case "run":
			healthySince = min(healthySince, e.Time)
		case "call":
			if _, ok := calledAt[e.Name]; !ok {
				calledAt[e.Name] = e.Time
			}
		}
		for _, entry := range e.entries {
			switch _, open := w.began[entry.Name]; {
			case entry.State == "waiting" && open:
				return fmt.Errorf("the deadline of %s is saved twice", entry.Name)
			case entry.State == "waiting" && e.Time > max(calledAt[entry.Name], healthySince)+maxDelay:
				return fmt.Errorf("%s begins long after its call", entry.Name)
			case entry.State == "waiting":
				w.began[entry.Name] = e.Time
			case entry.isOutcome() && entry.Kind != "step":
				if err := w.endWait(entry, e.Time); err != nil {
					return err
				}
			case entry.isOutcome():
				if err := w.checkOrder(entry.Name, e.Time); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// firstEvent returns the time of an open wait's earliest event, and its text. An input at the deadline allows two texts.
func (w *waitChecker) firstEvent(name string) (at float64, texts []string) {
	c, deadline := w.calls[name], math.Inf(1)
	if c.MS > 0 {
		deadline = w.began[name] + float64(c.MS)
	}
	i := slices.IndexFunc(w.inputs, func(in input) bool {
		return in.Signal == name || slices.Contains(c.Signals, in.Signal) || slices.Contains(c.Topics, in.Topic)
	})
	if i < 0 || float64(w.inputs[i].At) > deadline+rounding {
		return deadline, []string{"timeout"}
	}
	in := w.inputs[i]
	at, texts = float64(in.At), []string{in.Value}
	if c.Op == "any" {
		texts[0] = in.Signal + in.Topic + ":" + in.Value
	}
	if at >= deadline-rounding {
		texts = append(texts, "timeout")
	}
	return at, texts
}

func (w *waitChecker) endWait(e entry, now float64) error {
	if _, open := w.began[e.Name]; !open {
		return fmt.Errorf("%s ends without having begun", e.Name)
	}
	at, texts := w.firstEvent(e.Name)
	if now < at-rounding || !slices.Contains(texts, e.text) {
		return fmt.Errorf("%s ends with %s at %.0f, want %v at %.0f", e.Name, e.text, now, texts, at)
	}
	delete(w.began, e.Name)
	if e.Topic != "" {
		oldest := slices.IndexFunc(w.inputs, func(in input) bool { return in.Topic == e.Topic })
		w.inputs = slices.Delete(w.inputs, oldest, oldest+1)
	}
	return w.checkOrder(e.Name, at)
}

// checkOrder requires, where calls can race, that no open wait had its event before the call that has ended.
func (w *waitChecker) checkOrder(name string, at float64) error {
	for other, began := range w.began {
		if earlier, _ := w.firstEvent(other); w.eventLoop && max(earlier, began) < at-rounding {
			return fmt.Errorf("the end of %s at %.0f overtakes the event of %s at %.0f", name, at, other, earlier)
		}
	}
	return nil
}
