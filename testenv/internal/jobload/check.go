package jobload

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

const (
	replyAck  = "+ACK"
	replyNak  = "-NAK"
	replyTerm = "+TERM"

	// clockSlack covers the step of the cluster clock when another node takes it over.
	clockSlack = 25 * time.Millisecond
	// maxExamples is how many findings of one kind are described.
	maxExamples = 5
)

// history is what the clients saw. Its times count from the start of the run, and 0 means never.
type history struct {
	jobs         map[string]*job
	deliveries   []*delivery
	stored, dead []message
}

type job struct {
	id, tenant, key string
	site            string // set if it has a limit
	delay           time.Duration
	reply           string // set if every delivery must fail
	sent            time.Duration
	seq             uint64 // of the PubAck
	cancelSent      bool
	cancelled       time.Duration
}

type delivery struct {
	id                                 string
	seq, consumerSeq, attempt          uint64
	reply                              string
	asked, arrived, replied, confirmed time.Duration
}

// heldUntil returns until when the lease was certainly held.
func (d *delivery) heldUntil() time.Duration {
	end := d.asked + ackWait - clockSlack
	return min(end, cmp.Or(d.replied, end))
}

// message is a stored job or a dead letter.
type message struct {
	id, reason      string
	seq, deliveries uint64
}

// Result is the outcome of a run.
type Result struct {
	// Acked counts the acknowledged jobs. Each is counted once more, under the way in which it ended.
	Acked      int `json:"acked"`
	Done       int `json:"done"`
	Cancelled  int `json:"cancelled"`
	Stored     int `json:"stored"`
	Dead       int `json:"dead"`
	Deliveries int `json:"deliveries"`
	// MostRunning is the highest number of leases that were certainly held at once.
	MostRunning int `json:"most_running"`
	// Limited counts the deliveries under the limit, and MostPerSite is MostRunning for one site.
	Limited     int `json:"limited,omitempty"`
	MostPerSite int `json:"most_per_site,omitempty"`
	// WorkflowJobs counts the acknowledged jobs of workflows. Of those that waited, Released ran and FailedDependency died.
	WorkflowJobs     int `json:"workflow_jobs,omitempty"`
	Released         int `json:"released,omitempty"`
	FailedDependency int `json:"failed_dependency,omitempty"`
	// LibraryJobs, Steps and Signals count the library's confirmed enqueues, saves and signals.
	LibraryJobs int `json:"library_jobs,omitempty"`
	Steps       int `json:"steps,omitempty"`
	Signals     int `json:"signals,omitempty"`
	// Messages counts its confirmed messages, and FailureJobs the failure jobs of its sagas.
	Messages    int `json:"messages,omitempty"`
	FailureJobs int `json:"failure_jobs,omitempty"`
	// Followed counts the agents whose follower got their whole output, and Incomplete those whose follower was warned.
	Followed   int `json:"followed,omitempty"`
	Incomplete int `json:"incomplete,omitempty"`
	// Freezes counts how often its second worker was frozen for two leases.
	Freezes int `json:"freezes,omitempty"`
	// Findings counts the violations by kind, and Examples describes the first of each kind.
	Findings map[string]int      `json:"findings,omitempty"`
	Examples map[string][]string `json:"examples,omitempty"`
}

// String is a summary in one line.
func (r *Result) String() string {
	text := fmt.Sprintf("job queue: %d acked = %d done + %d cancelled + %d stored + %d dead-lettered; "+
		"%d deliveries, up to %d at once", r.Acked, r.Done, r.Cancelled, r.Stored, r.Dead, r.Deliveries, r.MostRunning)
	if r.Limited > 0 {
		text += fmt.Sprintf("; limit: %d deliveries, up to %d at once per site", r.Limited, r.MostPerSite)
	}
	if r.WorkflowJobs > 0 {
		text += fmt.Sprintf("; workflows: %d acked, %d released, %d died of a dependency",
			r.WorkflowJobs, r.Released, r.FailedDependency)
	}
	if r.LibraryJobs > 0 {
		text += fmt.Sprintf("; library: %d enqueued, %d steps saved, %d signals, %d messages, %d failure jobs",
			r.LibraryJobs, r.Steps, r.Signals, r.Messages, r.FailureJobs)
		text += fmt.Sprintf(", %d complete and %d incomplete outputs, %d freezes", r.Followed, r.Incomplete, r.Freezes)
	}
	return text
}

// Kinds returns the kinds of the violations, sorted.
func (r *Result) Kinds() []string { return slices.Sorted(maps.Keys(r.Findings)) }

func (r *Result) add(kind, format string, args ...any) {
	r.Findings[kind]++
	if r.Findings[kind] <= maxExamples {
		r.Examples[kind] = append(r.Examples[kind], fmt.Sprintf(format, args...))
	}
}

func groupBy[T any](items []T, key func(T) string) map[string][]T {
	groups := map[string][]T{}
	for _, item := range items {
		groups[key(item)] = append(groups[key(item)], item)
	}
	return groups
}

func (h *history) check() *Result {
	r := &Result{Deliveries: len(h.deliveries), Findings: map[string]int{}, Examples: map[string][]string{}}
	all := slices.DeleteFunc(slices.Clone(h.deliveries), func(d *delivery) bool {
		if h.jobs[d.id] == nil {
			r.add("invented", "%q was delivered but never published", d.id)
		}
		return h.jobs[d.id] == nil
	})
	slices.SortFunc(all, func(a, b *delivery) int { return cmp.Compare(a.consumerSeq, b.consumerSeq) })
	for _, runs := range groupBy(all, func(d *delivery) string { return h.jobs[d.id].consumer() }) {
		h.checkConsumer(r, runs)
	}
	byID := func(m message) string { return m.id }
	runs := groupBy(all, func(d *delivery) string { return d.id })
	stored, dead := groupBy(h.stored, byID), groupBy(h.dead, byID)
	for id, j := range h.jobs {
		r.checkRuns(j, runs[id])
		r.checkCopies(j, runs[id], stored[id], dead[id])
		r.checkEnd(j, runs[id], len(stored[id]), len(dead[id]))
	}
	for key, runs := range groupBy(all, func(d *delivery) string { return h.jobs[d.id].key }) {
		if key != "" {
			r.checkKey(key, runs)
		}
	}
	for site, runs := range groupBy(all, func(d *delivery) string { return h.jobs[d.id].site }) {
		if site != "" {
			r.checkSite(site, runs)
		}
	}
	r.MostRunning, _ = mostRunning(all)
	if r.Done == 0 {
		r.add("stuck", "no job was done, so nothing was tested")
	}
	return r
}

// checkConsumer checks the deliveries of one consumer, which are in the order of their consumer sequences.
func (h *history) checkConsumer(r *Result, all []*delivery) {
	for i := 1; i < len(all); i++ {
		if all[i].consumerSeq == all[i-1].consumerSeq {
			r.add("miscounted", "%s and %s share consumer sequence %d", all[i-1].id, all[i].id, all[i].consumerSeq)
		}
	}
	for tenant, runs := range groupBy(all, func(d *delivery) string { return h.jobs[d.id].tenant }) {
		if n, at := mostRunning(runs); n > tenantCap {
			r.add("overlapping", "tenant %s held %d leases at %v", tenant, n, at)
		}
	}
}

// checkRuns checks the deliveries of one job, which are in the order of their consumer sequences.
func (r *Result) checkRuns(j *job, runs []*delivery) {
	due, attempt, removed := j.sent+j.delay, uint64(0), removedAt(j, runs)
	for _, d := range runs {
		if d.arrived < due-clockSlack {
			r.add("early", "attempt %d of %s came %v early", d.attempt, j.id, due-d.arrived)
		}
		if d.attempt <= attempt || d.attempt > maxDeliver {
			r.add("miscounted", "attempt %d of %s follows attempt %d", d.attempt, j.id, attempt)
		}
		if removed > 0 && d.asked > removed {
			r.add("returned", "%s was delivered %v after its removal was confirmed", j.id, d.arrived-removed)
		}
		attempt = d.attempt
		if d.reply == replyNak && d.confirmed > 0 && attempt > 0 {
			due = d.replied + retryBase<<(min(attempt, maxDeliver)-1)/2
		}
	}
}

// removedAt returns when an ack, a term or a cancellation of the job was first confirmed.
func removedAt(j *job, runs []*delivery) time.Duration {
	at := j.cancelled
	for _, d := range runs {
		if d.reply != replyNak && d.confirmed > 0 && (at == 0 || d.confirmed < at) {
			at = d.confirmed
		}
	}
	return at
}

func (r *Result) checkCopies(j *job, runs []*delivery, stored, dead []message) {
	seqs := map[uint64]bool{}
	if j.seq > 0 {
		seqs[j.seq] = true
	}
	for _, d := range runs {
		seqs[d.seq] = true
	}
	for _, m := range slices.Concat(stored, dead) {
		seqs[m.seq] = true
	}
	if len(seqs) > 1 || len(stored)+len(dead) > 1 {
		r.add("duplicated", "%s has the sequences %v, is stored %d times and has %d dead letters",
			j.id, slices.Sorted(maps.Keys(seqs)), len(stored), len(dead))
	}
	for _, m := range dead {
		termed := m.reason == "term" && j.reply == replyTerm
		if exhausted := (m.reason == "nak" || m.reason == "ack_wait") && m.deliveries == maxDeliver; !termed && !exhausted {
			r.add("miscounted", "%s died of %q after %d deliveries", j.id, m.reason, m.deliveries)
		}
	}
}

func (r *Result) checkEnd(j *job, runs []*delivery, stored, dead int) {
	if stored > 0 && removedAt(j, runs) > 0 {
		r.add("returned", "%s is stored although its removal was confirmed", j.id)
	}
	if j.seq == 0 {
		return
	}
	r.Acked++
	switch {
	case dead > 0:
		r.Dead++
	case stored > 0:
		r.Stored++
	case j.cancelSent:
		r.Cancelled++
	case slices.ContainsFunc(runs, func(d *delivery) bool { return d.reply == replyAck }):
		r.Done++
	default:
		r.add("lost", "%s, sequence %d, is gone after %d deliveries", j.id, j.seq, len(runs))
	}
}

func (r *Result) checkKey(key string, runs []*delivery) {
	for i := 1; i < len(runs); i++ {
		if runs[i].seq < runs[i-1].seq {
			r.add("reordered", "key %s ran sequence %d after %d", key, runs[i].seq, runs[i-1].seq)
		}
	}
	if n, at := mostRunning(runs); n > 1 {
		r.add("overlapping", "key %s had %d leases at %v", key, n, at)
	}
}

// mostRunning returns the highest number of leases that were certainly held at once, and when.
func mostRunning(runs []*delivery) (most int, at time.Duration) {
	var ends []time.Duration
	for _, d := range slices.SortedFunc(slices.Values(runs), func(a, b *delivery) int {
		return cmp.Compare(a.arrived, b.arrived)
	}) {
		ends = slices.DeleteFunc(append(ends, d.heldUntil()), func(end time.Duration) bool { return end <= d.arrived })
		if len(ends) > most {
			most, at = len(ends), d.arrived
		}
	}
	return most, at
}
