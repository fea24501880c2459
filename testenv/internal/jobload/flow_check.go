package jobload

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

// The outcomes of a workflow's job. A dead job's is the reason of its death.
const (
	outcomeDone       = "done"
	outcomeTerm       = "term"
	outcomeDependency = "dependency"
)

const never = time.Duration(math.MaxInt64)

// flowHistory is what the clients of the workflows saw.
type flowHistory struct {
	jobs       []*flowJob // each after the jobs that it needs
	deliveries []*delivery
	records    []flowRecord // in the order of the history stream
}

// flowJob is a job of a workflow. It has unlimited attempts and is never cancelled, so its outcome is known in advance.
type flowJob struct {
	id       string
	needs    []*flowJob // the members of the batches that it waits for
	doomed   bool       // its worker terminates it
	tolerant bool       // it has Holdfast-On-Failure: run
	seq      uint64     // of the PubAck
	rejected string     // the error of a publish that can never succeed
}

type flowRecord struct {
	ID, State, Reason string
	Seq               uint64
	FailureOf         uint64 `json:"failure_of"`
	Data              []byte
	Unread            map[string]int
}

// flowFacts is what the check has derived about a job.
type flowFacts struct {
	runs    []*delivery // by consumer sequence
	records []int       // indexes of flowHistory.records
	outcome string      // the correct one
	// endsFrom is the earliest time at which the job can have ended.
	endsFrom time.Duration
}

// check adds the counts and the findings of the workflows to r.
func (h *flowHistory) check(r *Result) {
	facts := map[string]*flowFacts{}
	for _, j := range h.jobs {
		facts[j.id] = &flowFacts{}
	}
	known := func(id string) bool {
		if facts[id] == nil {
			r.add("invented", "workflow job %q was never published", id)
		}
		return facts[id] != nil
	}
	for _, d := range slices.SortedFunc(slices.Values(h.deliveries), func(a, b *delivery) int {
		return cmp.Compare(a.consumerSeq, b.consumerSeq)
	}) {
		if known(d.id) {
			facts[d.id].runs = append(facts[d.id].runs, d)
		}
	}
	for i, record := range h.records {
		if known(record.ID) {
			facts[record.ID].records = append(facts[record.ID].records, i)
		}
	}
	for _, j := range h.jobs {
		f := facts[j.id]
		f.derive(j, facts)
		for _, need := range j.needs {
			r.checkDependency(j.id, f, need.id, facts[need.id])
		}
		r.checkReleasedOnce(j, f, h.records)
		r.checkOutcome(j, f, h.records)
	}
	if r.Released == 0 {
		r.add("stuck", "no job ran after a batch, so workflows were not tested")
	}
}

// derive needs the facts of the jobs that j needs.
func (f *flowFacts) derive(j *flowJob, facts map[string]*flowFacts) {
	failed, released := false, time.Duration(0)
	for _, need := range j.needs {
		failed, released = failed || facts[need.id].outcome != outcomeDone, max(released, facts[need.id].endsFrom)
	}
	f.outcome, f.endsFrom = outcomeDone, never
	switch {
	case failed && !j.tolerant:
		f.outcome, f.endsFrom = outcomeDependency, released
	case j.doomed:
		f.outcome = outcomeTerm
	}
	for _, d := range f.runs {
		if d.reply == replyAck || d.reply == replyTerm {
			f.endsFrom = min(f.endsFrom, d.replied)
		}
	}
}

func (r *Result) checkDependency(id string, f *flowFacts, needID string, need *flowFacts) {
	for _, d := range f.runs {
		switch {
		case d.arrived < need.endsFrom:
			r.add("premature", "%s arrived at %v, before any reply could have ended %s", id, d.arrived, needID)
		case len(need.runs) > 0 && need.runs[len(need.runs)-1].consumerSeq > d.consumerSeq:
			r.add("premature", "%s was delivered again after %s, which waits for it", needID, id)
		}
	}
	if len(f.records) > 0 && len(need.records) > 0 && f.records[0] < need.records[0] {
		r.add("premature", "%s ended before %s, which it waits for", id, needID)
	}
}

func (r *Result) checkReleasedOnce(j *flowJob, f *flowFacts, records []flowRecord) {
	seqs := map[uint64]bool{j.seq: true}
	attempt, removed := uint64(0), removedAt(&job{}, f.runs)
	for _, d := range f.runs {
		if d.attempt <= attempt {
			r.add("repeated", "attempt %d of %s follows attempt %d", d.attempt, j.id, attempt)
		}
		if removed > 0 && d.asked > removed {
			r.add("repeated", "%s was delivered %v after its end was confirmed", j.id, d.arrived-removed)
		}
		attempt, seqs[d.seq] = d.attempt, true
	}
	if n, at := mostRunning(f.runs); n > 1 {
		r.add("repeated", "%s had %d leases at %v", j.id, n, at)
	}
	for _, i := range f.records {
		seqs[records[i].Seq] = true
	}
	if delete(seqs, 0); len(seqs) > 1 || len(f.records) > 1 {
		r.add("repeated", "%s has the sequences %v and %d records", j.id, slices.Sorted(maps.Keys(seqs)), len(f.records))
	}
}

func (r *Result) checkOutcome(j *flowJob, f *flowFacts, records []flowRecord) {
	if j.rejected != "" {
		r.add("rejected", "%s: %s", j.id, j.rejected)
	}
	if j.seq == 0 {
		return
	}
	r.WorkflowJobs++
	if len(f.records) == 0 {
		r.add("lost", "%s, sequence %d, has no record after %d deliveries", j.id, j.seq, len(f.runs))
		return
	}
	record := records[f.records[0]]
	switch got := cmp.Or(record.Reason, record.State); {
	case got != f.outcome:
		r.add("misjudged", "%s ended as %s, want %s", j.id, got, f.outcome)
	case got == outcomeDependency && len(f.runs) > 0:
		r.add("misjudged", "%s ran although a job that it waits for had failed", j.id)
	case got == outcomeDependency:
		r.FailedDependency++
	case f.endsFrom == never:
		r.add("lost", "%s ended as %s without a worker's reply", j.id, got)
	case got == outcomeDone && !bytes.Equal(record.Data, flowPayload(j.id)):
		r.add("corrupt", "the record of %s has %d bytes of data: %.20q", j.id, len(record.Data), record.Data)
	case len(j.needs) > 0:
		r.Released++
	}
}
