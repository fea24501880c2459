package suite

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

var (
	failedCall    = regexp.MustCompile(`step ["']([^"']+)["'] failed`)
	replayWarning = regexp.MustCompile(`job (\d+) died of the failure .*?Saved after the failure: (.*?)--retry-failed.*?--restart`)
)

// replayedCall returns the place of a call that a dead job's error names, and whose failure a redrive would replay, or "".
func (o *operator) replayedCall(m *member) string {
	for _, place := range m.fatalCalls() {
		if o.hasActed(m, place) {
			return place
		}
	}
	return ""
}

// fatalCalls returns the places of the calls that a dead job's error names. A group of errors has several.
func (m *member) fatalCalls() (places []string) {
	if !m.hasLetter() || len(m.Errors) == 0 {
		return nil
	}
	for text := range strings.SplitSeq(m.Errors[len(m.Errors)-1].Text, " | ") {
		if found := failedCall.FindStringSubmatch(text); found != nil {
			places = append(places, found[1])
		}
	}
	return places
}

// hasActed reports whether a job has begun another call after the failure at a place, so that a redrive replays that failure.
func (o *operator) hasActed(m *member, place string) (acted bool) {
	for _, head := range o.journalHeads(m.Seq) {
		if head.Kind == "acted" && slices.Contains(head.Names, place) {
			acted = true
		} else if head.Kind == "forget" && head.Name == place {
			acted = false
		}
	}
	return acted
}

// hasActedForGood reports whether a job has acted on the failure of a call, and has no dead letter with which to retry it.
func (o *operator) hasActedForGood(m *member, call string) bool {
	return !m.isUnfinished() && o.hasActed(m, strings.TrimPrefix(call, m.name+"/"))
}

// followRemedies applies the remedy that the product names for each job that has died of a replayed failure. No failure gets
// a second remedy. It takes the arguments of checkRepair for the first redrive, and returns those for the last.
func (o *operator) followRemedies(w way, targets, before family) (way, family, family) {
	remedied, random := map[string]bool{}, o.fork()
	for round := 1; ; round++ {
		now, found := o.snapshot(), false
		for _, m := range now {
			call := o.replayedCall(m)
			failure := fmt.Sprint(m.id(), " ", call)
			if call != "" && !remedied[failure] && !o.abandoned[m.id()] {
				remedied[failure], found = true, true
				o.checkWarned(m, call, targets, before)
			}
		}
		if !found {
			return w, targets, before
		}
		o.facts = append(o.facts, fmt.Sprint("outcome: a tree needs remedy ", round))
		o.note("a failure is replayed: %v", now)
		w, before = pick(random, retries()...), now
		targets = now.filter(func(m *member) bool { return m.isTopmostLetter() && !o.abandoned[m.id()] })
		for _, top := range targets {
			o.followRemedy(w, top, pick(random, o.readJobInfo, o.readJobPage))
		}
		o.settle()
	}
}

// checkWarned requires a warning from the redrive after which a job has died of a failure that its dead letter had saved.
func (o *operator) checkWarned(m *member, call string, targets, before family) {
	for _, was := range before.filter((*member).hasLetter) {
		if was.id() != m.id() || was.Seq == m.Seq || !o.hasActed(was, call) {
			continue
		}
		if slices.Contains(was.fatalCalls(), call) {
			o.violate("a redrive replays the failure that the job had died of", "%v", m)
		}
		warning := cause(fmt.Sprintf("job %d (died of|keeps) .*--(retry-failed|forget)|more jobs keep saved failures", was.Seq))
		if !slices.ContainsFunc(targets, func(target *member) bool { return target.answer.names(warning) }) {
			o.violate("a redrive replays a failure without naming a remedy", "%v", m)
		}
	}
}

// followRemedy decides only by the warnings: it restarts the jobs whose listed steps include a refund, and retries the others.
func (o *operator) followRemedy(retry way, top *member, read func(*member) string) {
	warnings := replayWarning.FindAllStringSubmatch(read(top), -1)
	if warnings == nil { // the redrive itself may find one, below a job that is not dead
		top.answer = o.command("queue redrive", "--seq", top.DeadSeq)
		o.note("no remedy is named for %v: %s", top, top.answer.text)
		warnings = replayWarning.FindAllStringSubmatch(top.answer.text, -1)
	}
	for _, m := range top.withDescendants() {
		listsRefund := func(w []string) bool { return w[1] == fmt.Sprint(m.Seq) && strings.Contains(w[2], refundSuffix) }
		if !slices.ContainsFunc(warnings, listsRefund) || o.abandoned[m.id()] {
			continue
		}
		for m != top && (!m.hasLetter() || o.restart(m).names(wasHandled)) { // which refers the operator to the parent
			m = m.parent
		}
		if m == top {
			o.restart(top)
			return
		}
	}
	if warnings != nil {
		o.use("remedy", retry, top)
	}
}

func (o *operator) restart(m *member) answer {
	reply := o.use("remedy", way{name: "queue redrive --restart", use: func(o *operator, m *member) answer {
		return o.command("queue redrive", "--seq", m.DeadSeq, "--restart")
	}}, m)
	if !strings.Contains(reply.text, "Moved 0") {
		o.forgotten = append(o.forgotten, m.name)
		o.restarted[m.id()] = true
		for _, descendant := range m.withDescendants()[1:] {
			o.abandoned[descendant.id()] = true
		}
	}
	return reply
}

func (o *operator) readJobInfo(m *member) string {
	return o.command("job info", m.Seq, "--by-seq").text
}

func (o *operator) readJobPage(m *member) string {
	const route = "http://%s/console/api/job?account=$G&stream=%s&seq=%d"
	response, err := probes.Get(fmt.Sprintf(route, shared.Nodes[0].Admin, o.name, m.Seq))
	check(o.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	check(o.t, err)
	return string(text)
}

func retries() []way {
	return []way{
		{name: byHandle, use: func(o *operator, m *member) answer {
			return o.library(object{"do": "retry_failed", "seq": m.Seq})
		}},
		{name: "job rerun --retry-failed", use: func(o *operator, m *member) answer {
			return o.command("job rerun", m.Seq, "--by-seq", "--retry-failed")
		}},
		{name: "queue redrive --retry-failed", use: func(o *operator, m *member) answer {
			return o.command("queue redrive", "--seq", m.DeadSeq, "--retry-failed")
		}},
		{name: "the console", use: func(o *operator, m *member) answer {
			return o.post("redrive", object{"seq": fmt.Sprint(m.DeadSeq), "retry_failed": true})
		}},
	}
}
