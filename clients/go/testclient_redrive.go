package holdfast

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// memoryRelatives is what a test client's redrive knows of a job's relatives.
type memoryRelatives struct {
	keptFor      *memoryJob // the dead ancestor whose redrive resumes this cancelled job
	actedBatches []string   // the batches on whose failures the workflow has acted
	outdated     bool       // a redrive has restarted its parent, which starts new children
	passedOn     bool       // it only keeps the unread messages of a job that is done

	sharers []*memoryJob // the other parents that have published a duplicate of it
	heir    *memoryJob   // the one of those that has taken the place of its parent
}

func (m *memory) parentOf(job *memoryJob) *memoryJob {
	if job.heir != nil {
		return job.heir
	}
	if seq, _ := strconv.Atoi(job.headers.get(hdrParent)); seq > 0 {
		return m.jobs[seq-1]
	}
	return nil
}

func (m *memory) childrenOf(parent *memoryJob) (children []*memoryJob) {
	for _, job := range m.jobs {
		if m.parentOf(job) == parent {
			children = append(children, job)
		}
	}
	return children
}

func (m *memory) descendsFrom(job, ancestor *memoryJob) bool {
	return job != nil && (job == ancestor || m.descendsFrom(m.parentOf(job), ancestor))
}

// releaseDescendants returns the descendants of parent that end with root, each after its own. A child that another parent
// awaits continues, and without a keeper passes to that parent.
func (m *memory) releaseDescendants(root, parent, keeper *memoryJob) (ending []*memoryJob) {
	continues := func(other *memoryJob) bool { return !other.ended() && !m.descendsFrom(other, root) }
	for _, job := range m.childrenOf(parent) {
		if i := slices.IndexFunc(job.sharers, continues); i < 0 || job.ended() {
			ending = append(append(ending, m.releaseDescendants(root, job, keeper)...), job)
		} else if keeper == nil {
			job.heir = job.sharers[i]
		}
	}
	return ending
}

// cancelDescendants cancels the descendants of a job, including those below a child that has ended. If keeper is not nil,
// its redrive resumes them.
func (m *memory) cancelDescendants(parent, keeper *memoryJob) {
	for _, job := range m.releaseDescendants(parent, parent, keeper) {
		if !job.ended() {
			job.keptFor = keeper
			m.cancelOne(job, "")
		}
	}
}

// cancelForGood cancels a job and its descendants, so that no redrive resumes them.
func (m *memory) cancelForGood(job *memoryJob, reason string) {
	m.cancelOne(job, reason)
	job.keptFor = nil
	for _, descendant := range slices.Backward(m.releaseDescendants(job, job, nil)) {
		m.cancelOne(descendant, "")
		descendant.keptFor = nil
	}
}

func (q memoryQueue) redrive(request *apiRequest) redriveReply {
	reply := redriveReply{SkippedFor: map[string]int{}}
	var moved []*memoryJob
	letters := slices.DeleteFunc(slices.Clone(q.deadLetters(request)), func(job *memoryJob) bool {
		return request.Seq != 0 && request.Seq != job.Seq
	})
	for _, job := range letters {
		if request.Restart && !job.passedOn && q.reasonToSkip(job) != skippedDuplicate {
			q.forgetWork(job)
		}
	}
	for _, job := range letters {
		if job.State != stateDead {
			continue
		}
		if reason := q.redriveTree(job, request, &reply); reason != "" {
			reply.Skipped++
			reply.SkippedFor[reason]++
		} else {
			moved = append(moved, job)
		}
	}
	for _, job := range moved {
		var topmost *memoryJob
		for parent := q.parentOf(job); parent != nil && parent.hasLetter(); parent = q.parentOf(parent) {
			topmost = parent
		}
		if topmost != nil {
			reply.addWarning("job %d, an ancestor of a redriven job, is still dead: redrive it to finish it", topmost.Seq)
		}
	}
	return reply
}

// forgetWork prepares a dead job for a redrive that runs every step again.
func (m *memory) forgetWork(job *memoryJob) {
	job.memoryWorkflow = memoryWorkflow{messageIDs: map[string]bool{}}
	job.awaitedBatches, job.actedBatches = nil, nil
	clear(job.output.keys)
	for _, child := range m.childrenOf(job) {
		child.outdated = true
	}
	for _, other := range m.jobs {
		if other.keptFor == job {
			other.keptFor = nil
		}
	}
}

// isOutdated reports whether a restarted ancestor does the work of a dead job again.
func (m *memory) isOutdated(job *memoryJob) bool {
	parent := m.parentOf(job)
	return job.outdated || (parent != nil && parent.hasLetter() && m.isOutdated(parent))
}

func (j *memoryJob) hasLetter() bool { return j.State == stateDead && !j.letterDeleted }

func (r *redriveReply) addWarning(format string, args ...any) {
	if warning := (redriveWarning{fmt.Sprintf(format, args...)}); !slices.Contains(r.Warnings, warning) {
		r.Warnings = append(r.Warnings, warning)
	}
}

// redriveTree redrives a dead job with the relatives that it needs, or returns why it is skipped.
func (q memoryQueue) redriveTree(root *memoryJob, request *apiRequest, reply *redriveReply) (reason string) {
	if q.isOutdated(root) {
		return skippedSuperseded
	}
	if root.passedOn {
		return skippedDone
	}
	if reason := q.reasonToSkip(root); reason != "" {
		return reason
	}
	tree := []*memoryJob{root}
	alone := request.Relatives != nil && !*request.Relatives
	for i := 0; i < len(tree); i++ {
		for _, job := range q.neededBy(tree[i], request) {
			switch reason := q.reasonToSkip(job); {
			case slices.Contains(tree, job):
			case job.keptFor != nil && reason != "" && !alone:
				reply.addWarning("job %d was not redriven: its death cancelled job %d, which cannot continue: %s",
					root.Seq, job.Seq, describeSkip(reason))
				return skippedChildren
			case reason == "" && (job.keptFor != nil || (job.hasLetter() && !alone)):
				tree = append(tree, job)
			default:
				reply.addWarning("job %d may fail again, because job %d did not come back", tree[i].Seq, job.Seq)
			}
		}
	}
	return q.reviveUnlessReplayed(tree, request, reply)
}

func (q memoryQueue) reviveUnlessReplayed(tree []*memoryJob, request *apiRequest, reply *redriveReply) (reason string) {
	if !request.RetryFailed && !request.Replay && reply.warnOfReplays(tree) {
		return skippedReplay
	}
	q.reviveTree(tree, request, reply)
	return ""
}

// warnOfReplays reports whether any of the dead jobs would die of a saved failure again.
func (r *redriveReply) warnOfReplays(jobs []*memoryJob) (found bool) {
	for _, job := range jobs {
		fatal, later := job.replayedFailures()
		for i := 0; i < len(fatal) && job.State == stateDead; i++ {
			found = true
			r.addWarning("job %d died of the failure of %s %q, and would die of it again. "+
				"Saved after the failure: %q. Unless one of those has undone earlier work, redrive with RetryFailed",
				job.Seq, fatal[i].Kind, fatal[i].Name, later)
		}
	}
	return found
}

func (q memoryQueue) reviveTree(tree []*memoryJob, request *apiRequest, reply *redriveReply) {
	root := tree[0]
	for _, job := range slices.Backward(tree) {
		if job.State == stateDead {
			reply.Redriven++
		}
		fatal, _ := job.replayedFailures()
		q.revive(job)
		for i := 0; i < len(fatal) && request.RetryFailed; i++ {
			job.retryCall(q.now, &fatal[i])
		}
		job.RedrivenWith = root.Seq
	}
	root.RedrivenWith = 0
}

// replayedFailures returns the failures that a job has acted on and died of, and the calls that were done after the first.
func (j *memoryJob) replayedFailures() (fatal []savedCall, later []string) {
	saved := newJournal()
	saved.addLines(strings.Join(j.lines, ""))
	for _, step := range saved.listSteps() {
		if c := saved.calls[step.Name]; c.acted && slices.Contains(saved.escaped, c.Name) {
			fatal = append(fatal, c)
		} else if fatal != nil && c.State == stepDone {
			later = append(later, c.Name)
		}
	}
	return fatal, later
}

func (j *memoryJob) retryCall(now time.Time, c *savedCall) {
	j.appendLine(now, (&journalEntry{Kind: kindRetry, Name: c.Name}).formatLine())
	j.appendLine(now, (&journalEntry{Kind: kindForget, Name: c.Name}).formatLine())
	if c.Kind == kindMap {
		j.appendLine(now, c.mapEntry(stepWaiting).formatLine())
		j.actedBatches = slices.DeleteFunc(j.actedBatches, func(batch string) bool { return batch == c.Batch })
	}
}

// keepsFailures reports whether a job will replay the failures of a batch after a redrive.
func (j *memoryJob) keepsFailures(batch string, request *apiRequest) bool {
	acted := slices.Contains(j.actedBatches, batch)
	if !acted || !request.RetryFailed {
		return acted
	}
	fatal, _ := j.replayedFailures()
	return !slices.ContainsFunc(fatal, func(c savedCall) bool { return c.Batch == batch })
}

// neededBy returns the failed jobs without which a job cannot succeed, and those that its death has cancelled.
func (q memoryQueue) neededBy(job *memoryJob, request *apiRequest) (needed []*memoryJob) {
	if job.headers.get(hdrOnFailure) != "run" {
		for _, batch := range splitNames(job.headers.get(hdrAfter)) {
			for _, member := range q.batches[batchName{job.queue, job.Tenant, batch}] {
				needed = append(needed, member.memoryJob)
			}
		}
	}
	for _, child := range q.childrenOf(job) {
		batch, _, _ := strings.Cut(child.headers.get(hdrBatch), ",")
		inJournal := slices.ContainsFunc(job.lines, func(line string) bool { return strings.Contains(line, batch) })
		awaited := inJournal || slices.Contains(job.awaitedBatches, batch)
		switch {
		case !awaited || job.keepsFailures(batch, request):
		case child.ended():
			needed = append(needed, child)
		default:
			needed = append(needed, q.neededBy(child, request)...)
		}
	}
	for _, other := range q.jobs {
		if other.keptFor == job {
			needed = append(needed, other)
		}
	}
	return slices.DeleteFunc(needed, func(other *memoryJob) bool { return !other.ended() || other.State == stateDone })
}

// revive makes a job wait again. A kept job that is no workflow also keeps its delay.
func (q memoryQueue) revive(job *memoryJob) {
	if job.keptFor == nil || len(job.lines) > 0 {
		q.makeReady(job)
	} else if job.Due.IsZero() && job.headers.get(hdrDelay) == "forever" {
		q.setDelay(job, "forever")
	}
	if q.findByUnique(job.task, job.Tenant, job.headers.get(hdrUnique)) != nil { // it runs beside its replacement
		job.headers = slices.Clone(job.headers).without(hdrUnique)
	}
	job.State, job.Reason = "", ""
	job.Ended, job.keptFor = time.Time{}, nil
	job.Attempts, job.attemptsAtProgress = 0, 0
	job.held, job.started = nil, false
	q.takeDeclaredLimits(job)
	q.countJob(job)
	q.open = append(q.open, job)
	if len(job.lines) > 0 {
		job.appendLine(q.now, (&journalEntry{Kind: kindRedrive}).formatLine())
	}
}

// reasonToSkip returns why a job that has failed cannot be redriven, or "".
func (q memoryQueue) reasonToSkip(job *memoryJob) string {
	hasTakenID := func(later *memoryJob) bool {
		return job.ID != "" && later.ID == job.ID && later.Tenant == job.Tenant && later.queue == job.queue
	}
	needsName := !job.isDigest && (!job.finishes() || job.headers.get(hdrReplace) == "")
	nameTaken := needsName && q.findByUnique(job.task, job.Tenant, job.headers.get(hdrUnique)) != nil
	mayUndo := func(other *memoryJob) bool {
		return other.failureOf == job && (len(job.lines) > 0 || !other.ended() || other.hasLetter())
	}
	switch {
	case slices.ContainsFunc(q.jobs, mayUndo):
		return skippedFailureTask
	case slices.ContainsFunc(q.jobs[job.Seq:], hasTakenID), nameTaken:
		return skippedDuplicate
	}
	return ""
}
