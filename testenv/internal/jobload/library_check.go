package jobload

import (
	"slices"
	"strconv"
	"strings"
)

// A libraryHistory is what the library's programs reported, and what the server held at the end.
type libraryHistory struct {
	// log has lines of the form "event KIND JOB STEP VALUE" in the order of time, between the library's own messages.
	log     string
	stored  []message
	records []flowRecord
}

// A libraryJob is the events of one job.
type libraryJob struct {
	name                string
	seqs                []uint64 // without repeats
	confirmed, finished bool
	signal, received    string
	saved               map[string]string // values by step
	sent                map[string]string // confirmed messages, by the step that should read them
	readBy              map[string]string // steps by message

	doomed []string // the states other than done in which it may end
	undone []undoRun
}

// An undoRun is what a run of a failure job saw of its saga. The charge is JSON.
type undoRun struct {
	state, charge string
}

// check adds the counts and the findings of the library's queue to r.
func (h *libraryHistory) check(r *Result) {
	states, failureJobs := h.indexRecords(r)
	stored := map[uint64]bool{}
	for _, m := range h.stored {
		stored[m.seq] = true
		r.add("library stuck", "job %s, sequence %d, never ended", m.id, m.seq)
	}
	for _, j := range h.replay(r) {
		if len(j.seqs) == 0 {
			continue // its enqueue was rejected
		}
		switch ends := states[j.seqs[0]]; {
		case len(j.seqs) > 1 || len(ends) > 1:
			r.add("library duplicated", "job %s has the sequences %v and the records %v", j.name, j.seqs, ends)
		case stored[j.seqs[0]]:
		case len(ends) == 1 && ends[0] != "done" && !slices.Contains(j.doomed, ends[0]):
			r.add("library failed", "job %s is %s", j.name, ends[0])
		case len(ends) == 0 || (ends[0] == "done" && !j.finished):
			r.add("library lost", "job %s, sequence %d, has records %v; finished: %t", j.name, j.seqs[0], ends, j.finished)
		default:
			j.checkFailureJobs(r, ends[0], failureJobs[j.seqs[0]])
		}
		j.checkSignalAndMessages(r)
		if j.confirmed {
			r.LibraryJobs++
		}
		r.Steps += len(j.saved)
	}
	if r.LibraryJobs == 0 {
		r.add("library stuck", "no enqueue was confirmed")
	}
}

// indexRecords returns the recorded states of each job, and of its failure jobs. It reports unread messages.
func (h *libraryHistory) indexRecords(r *Result) (states, failureJobs map[uint64][]string) {
	states, failureJobs = map[uint64][]string{}, map[uint64][]string{}
	for _, record := range h.records {
		states[record.Seq] = append(states[record.Seq], record.State)
		if record.FailureOf != 0 {
			failureJobs[record.FailureOf] = append(failureJobs[record.FailureOf], record.State)
			r.FailureJobs++
		}
		if len(record.Unread) > 0 {
			r.add("library message repeated", "job %s has the surplus messages %v", record.ID, record.Unread)
		}
	}
	return states, failureJobs
}

// checkFailureJobs takes the state in which the job has ended, and those of its failure jobs.
func (j *libraryJob) checkFailureJobs(r *Result, state string, got []string) {
	var want []string
	if state != "done" {
		want = []string{"done"}
	}
	if !slices.Equal(got, want) || min(len(j.undone), 1) != len(want) {
		r.add("library failure task", "job %s is %s; its failure jobs %v ran %d times", j.name, state, got, len(j.undone))
	}
	for _, run := range j.undone {
		charge := j.saved["charge"]
		wrongCharge := charge != "" && run.charge != strconv.Quote(charge)
		if run.state != state || wrongCharge {
			r.add("library failure task", "job %s is %s with the charge %q, but its failure job saw %v",
				j.name, state, charge, run)
		}
	}
}

func (j *libraryJob) checkSignalAndMessages(r *Result) {
	if j.signal != "" {
		r.Signals++
		if j.received != j.signal {
			r.add("library signal lost", "job %s was signalled %q, and received %q", j.name, j.signal, j.received)
		}
	}
	r.Messages += len(j.sent)
	for step, value := range j.sent {
		if j.saved[step] != value {
			r.add("library message lost", "%s of job %s should read %q, and read %q", step, j.name, value, j.saved[step])
		}
	}
}

// replay groups the events by job, and reports the findings that depend on their order.
func (h *libraryHistory) replay(r *Result) (jobs []*libraryJob) {
	byName, frozen := map[string]*libraryJob{}, freezes{latest: map[string]uint64{}}
	for line := range strings.Lines(h.log) {
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), " ", 5)
		if len(fields) < 5 || fields[0] != "event" || frozen.apply(r, fields[1], fields[2], fields[3], fields[4]) {
			continue
		}
		name := fields[2]
		if byName[name] == nil {
			byName[name] = &libraryJob{
				name: name, saved: map[string]string{}, sent: map[string]string{}, readBy: map[string]string{},
			}
			jobs = append(jobs, byName[name])
		}
		byName[name].apply(r, fields[1], fields[3], fields[4])
	}
	return jobs
}

func (j *libraryJob) apply(r *Result, event, step, value string) {
	switch event {
	case "enqueued", "started", "finished":
		j.confirmed, j.finished = j.confirmed || event == "enqueued", j.finished || event == "finished"
		if seq, _ := strconv.ParseUint(value, 10, 64); !slices.Contains(j.seqs, seq) { // 0 has no record
			j.seqs = append(j.seqs, seq)
		}
	case "rejected":
		r.add("library rejected", "job %s: %s", j.name, value)
	case "signalled":
		j.signal = value
	case "received":
		j.received = value
	case "doomed":
		j.doomed = append(j.doomed, step)
	case "undone":
		j.undone = append(j.undone, undoRun{step, value})
	case "followed":
		j.checkOutput(r, step, value)
	case "sent":
		j.sent[step] = value
	default:
		j.applyStep(r, event, step, value)
	}
}

// checkOutput takes the text with which an agent's follower has ended. The agent has reported its saved steps before.
func (j *libraryJob) checkOutput(r *Result, status, text string) {
	switch want := j.saved["draft"] + "." + j.saved["answer"] + "."; {
	case status == "incomplete=true":
		r.Incomplete++
	case text == want:
		r.Followed++
	default:
		r.add("library output", "the follower of job %s got %q, want %q", j.name, text, want)
	}
}

func (j *libraryJob) applyStep(r *Result, event, step, value string) {
	switch event {
	case "read":
		if other := j.readBy[value]; other != "" && other != step {
			r.add("library message repeated", "%s and %s of job %s both read %q", other, step, j.name, value)
		}
		j.readBy[value] = step
		j.applyStep(r, "saved", step, value)
	case "ran":
		if j.saved[step] != "" {
			r.add("library step repeated", "%s of job %s ran again after its save", step, j.name)
		}
	case "saved":
		if earlier := j.saved[step]; earlier != "" && earlier != value {
			r.add("library step changed", "%s of job %s returned %q, and later %q", step, j.name, earlier, value)
		}
		j.saved[step] = value
	}
}
