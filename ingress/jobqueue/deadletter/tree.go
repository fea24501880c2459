package deadletter

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/removal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A tree is the redrive of one letter, together with the relatives that its job needs in order to succeed:
//
//   - the dead members of the batches that it waits for, unless it runs whatever their outcome;
//   - its dead children, unless it starts over, or has acted on their failure and does not retry it;
//   - the descendants that its death has cancelled, which package kept holds;
//   - and in turn the relatives that these need, and those that its unfinished children need.
//
// A tree is walked depth first, in steps, and twice. The first pass changes nothing, and looks for an obstacle: a cancelled
// child that cannot continue, or a job that would die of a saved failure again.
// The second pass stores each job after its relatives, so that no job sees a failure that is
// about to be undone. The letter itself comes last, and a new leader therefore simply walks the rest of the tree again.
type tree struct {
	queue  *Queue
	walk   *walk
	letter uint64
	how    options

	moving   bool               // this is the second pass
	checked  map[jobs.Name]bool // the batches that the first pass has entered
	left     map[uint64]bool    // the kept jobs that stay, because the redrive forgets their map
	obstacle string
	replays  []string // the warnings about the letters that would die of a saved failure again
	stack    []frame
}

// A walk holds what the trees of one request share.
type walk struct {
	epoch int // Queue.epoch when it began
	// newest is the last letter that existed when the request began. A job that dies again is not redriven twice.
	newest uint64
	// newestJob is the queue's last sequence at that time. The walk does not enter the jobs that it has stored itself.
	newestJob uint64
	// selects reports whether the request itself asks for a letter.
	selects func(letter *record.Message) bool
	// entered has the batches that a second pass has entered. Many letters may wait for the same one.
	entered map[jobs.Name]bool
	// lineage is that of the last child that was examined. Its siblings usually follow it.
	lineage lineage
}

// newWalk begins a walk in the present state of the dead-letter stream.
func (q *Queue) newWalk(letters *plan.Stream, selects func(letter *record.Message) bool) *walk {
	return &walk{
		epoch: q.epoch, newest: letters.State().LastSeq, newestJob: q.stream.Plan().State().LastSeq,
		selects: selects, entered: map[jobs.Name]bool{},
	}
}

// A frame is a job whose relatives are being visited.
type frame struct {
	seq     uint64
	letter  uint64 // 0 for a kept or a stored job
	stored  bool   // the job is in the queue, so only its relatives may have to come back
	how     options
	retried []*journal.Call // the failures that the job has acted on, and now tries again
	leaves  bool            // the job and its kept descendants stay
	open    []branch        // the batches that remain
	nextOwn uint64          // after the batches, the next of the kept jobs whose root it is; 0 if there are no more

	// The position in open[0].
	entered                bool
	hadFailures            bool   // the job needs members that had failed when the batch was entered
	nextLetter, nextMember uint64 // 0 if there are no more
	reason                 string // why a member stays failed
}

// A branch is a batch with failed members.
type branch struct {
	name      jobs.Name
	children  bool // otherwise the job waits for it by its header
	forgotten bool // the job will start other children in its place
}

// progress receives the results of a tree.
type progress interface {
	// countMoved counts a letter that the request has selected, and countRelative any other.
	countMoved(job *record.Message, parent *jobs.Lease)
	countRelative(letter *record.Message)
	countResumed()
	countSkipped(cause skipCause)
	// needChoice lists a letter for jsapi.RedriveResponse.Choices.
	needChoice(letter uint64)
	warn(text string)
	warnOfReplay(text string)
}

// newTree returns the tree of a letter that jobOf has accepted, which becomes job.
func (q *Queue) newTree(s *step, w *walk, letter, job *record.Message, how options) *tree {
	t := &tree{queue: q, walk: w, letter: letter.Seq, how: how}
	t.enterLetter(s, letter, job, how)
	top := &t.stack[0]
	t.moving = t.obstacle == "" && len(t.replays) == 0 && len(top.open) == 0 && top.nextOwn == 0
	return t
}

// advance walks until the step is exhausted, but makes some progress in any case. It reports whether the tree is finished.
// Otherwise waits is true if a cascade has yet to cancel jobs that the tree must resume.
func (t *tree) advance(s *step, p progress) (finished, waits bool, err *jsapi.Error) {
	for first := true; len(t.stack) > 0 && err == nil; first = false {
		if !first && s.exhausted() {
			return false, false, nil
		}
		f := &t.stack[len(t.stack)-1]
		switch {
		case f.nextOwn != 0 && t.queue.jobs.Batches().Keeping(f.seq):
			return false, true, nil
		case len(f.open) > 0:
			s.read++
			t.visitBranch(s, f, p)
		case f.nextOwn != 0:
			s.read++
			seq := t.queue.stores.Kept.NextJob(f.seq, f.nextOwn)
			f.nextOwn = following(seq)
			t.enterKept(s, seq, f)
		case len(t.stack) == 1 && !t.moving:
			t.beginMoving(s, p)
		default:
			err = t.leave(s, p)
		}
	}
	return true, false, err
}

// following returns the position after a sequence, or 0 at the end, which the sequence 0 marks.
func following(seq uint64) uint64 {
	if seq == 0 {
		return 0
	}
	return seq + 1
}

// beginMoving ends the first pass. If that has found an obstacle, it skips the letter, unless the options forbid that.
func (t *tree) beginMoving(s *step, p progress) {
	seq := t.stack[0].seq
	t.stack, t.moving = t.stack[:0], true
	const remedy = `Redrive it with "forget" and the name of the map to start all its children again, with "restart" to ` +
		`repeat all its steps, or with "force" to continue what can be continued`
	switch {
	case len(t.replays) > 0 && (t.obstacle == "" || t.how.force || t.how.alone):
		p.countSkipped(skipReplay)
		p.needChoice(t.letter)
		for _, text := range t.replays {
			p.warnOfReplay(text)
		}
		return
	case t.obstacle == "":
	case t.how.force || t.how.alone:
		p.warn(fmt.Sprintf("job %d was redriven, but may fail again: %s", seq, t.obstacle))
	default:
		p.countSkipped(skipChildren)
		p.warn(fmt.Sprintf("job %d was not redriven: %s. %s", seq, t.obstacle, remedy))
		return
	}
	if letter, job := t.readLetter(s, t.letter, t.how, p); job != nil {
		t.enterLetter(s, letter, job, t.how)
	}
}

// readLetter returns a letter and the job that it becomes. The job is nil if the letter is gone, or is skipped after all.
func (t *tree) readLetter(s *step, seq uint64, how options, p progress) (letter, job *record.Message) {
	letter = s.from.Plan().Planned(seq)
	if letter == nil {
		return nil, nil
	}
	job, cause := t.queue.jobOf(letter, headerNumber(letter.Header, jsapi.HdrDeadSequence), how)
	if cause == skipNone {
		return letter, job
	}
	if seq == t.letter {
		p.countSkipped(cause)
	}
	return letter, nil
}

func (t *tree) noteObstacle(format string, args ...any) {
	if t.obstacle == "" && !t.moving {
		t.obstacle = fmt.Sprintf(format, args...)
	}
}

// resumesKept reports whether the tree visits kept jobs. Without force, it resumes either all of them or none.
func (t *tree) resumesKept() bool {
	return !t.queue.stores.Kept.Empty() && (t.obstacle == "" || t.how.force)
}

func (t *tree) enterLetter(s *step, letter, job *record.Message, how options) {
	f := frame{seq: headerNumber(letter.Header, jsapi.HdrDeadSequence), letter: letter.Seq, how: how}
	var journals *journal.Store
	if hasJournal(letter) {
		journals = journal.Load(s.from.Plan().JobRows(wholeStream))
	}
	if how.retryFailed {
		f.retried = t.queue.replayOf(letter, &s.bytes).Fatal
	}
	t.noteReplay(s, letter, how)
	f.open = t.branchesOf(s, &f, job, journals)
	if !how.restart && t.resumesKept() && t.queue.stores.Kept.LetterOf(f.seq) == letter.Seq {
		f.nextOwn = 1
	}
	t.stack = append(t.stack, f)
}

// enterKept visits the job seq if it is kept and can be resumed. It invalidates parent.
func (t *tree) enterKept(s *step, seq uint64, parent *frame) {
	q := t.queue
	entry, ok := q.stores.Kept.Get(seq)
	if !ok || entry.Resumed || removal.IsRoot(entry.Root) || t.left[seq] || !t.resumesKept() {
		return
	}
	job := q.stores.Kept.Message(seq)
	s.bytes += uint64(len(job.Header) + len(job.Payload))
	job.Header = jobHeader(job.Header)
	f := frame{seq: seq, how: t.how.forRelatives(), leaves: parent.leaves}
	if len(parent.open) > 0 && parent.open[0].forgotten {
		f.leaves = true
	}
	switch {
	case f.leaves:
		if t.left == nil {
			t.left = map[uint64]bool{}
		}
		t.left[seq] = true
	case q.jobs.CanRedrive(seq, job) != batches.Revivable: // somebody has cancelled its batch
		return
	case !t.how.force && q.mayBeUndone(seq):
		t.noteObstacle("its death cancelled job %d, whose failure task has not ended, or may have undone that job's steps",
			seq)
		return
	case q.checkKept(seq, job) != skipNone:
		t.noteObstacle("its death cancelled job %d, which cannot continue: %s", seq, q.checkKept(seq, job).explain())
		return
	}
	f.open = t.branchesOf(s, &f, job, q.stores.Journals)
	if q.stores.Kept.HasRoot(seq) {
		f.nextOwn = 1
	}
	t.stack = append(t.stack, f)
}

// enterStored visits the job seq if it is in the queue, and has children. It reports whether it did.
func (t *tree) enterStored(s *step, seq uint64) bool {
	if len(t.queue.jobs.Batches().ChildBatches(seq)) == 0 {
		return false
	}
	job := s.to.Plan().Planned(seq)
	if job == nil {
		return false
	}
	s.bytes += uint64(len(job.Header) + len(job.Payload))
	f := frame{seq: seq, stored: true, how: t.how.forRelatives()}
	f.open = t.childBranches(s, &f, job, t.queue.stores.Journals)
	t.stack = append(t.stack, f)
	return true
}

// branchesOf returns the batches whose failed members a job needs. journals may be nil.
func (t *tree) branchesOf(s *step, f *frame, job *record.Message, journals *journal.Store) (open []branch) {
	if links := t.queue.jobs.Links(job); !links.RunOnFailure && !f.leaves {
		for _, named := range links.After {
			open = append(open, branch{name: named.Name})
		}
	}
	if !f.how.restart {
		open = append(open, t.childBranches(s, f, job, journals)...)
	}
	return open
}

func (t *tree) childBranches(s *step, f *frame, job *record.Message, journals *journal.Store) (open []branch) {
	q, set := t.queue, t.queue.jobs.Batches()
	names := set.ChildBatches(f.seq)
	var calls []journal.MapCall
	if key := cmp.Or(f.letter, f.seq); journals != nil && journals.Entries(key) > 0 {
		var size uint64
		calls, size = journals.MapCalls(key)
		s.bytes += size
	} else if awaited := q.jobs.LatestWait(f.seq); awaited != nil { // such a job is past its earlier waits
		names = awaited
	}
	forgotten := map[jobs.Name]bool{}
	for _, call := range calls {
		name := q.jobs.BatchName(job, call.Batch)
		if slices.ContainsFunc(f.retried, func(c *journal.Call) bool { return c.Batch == call.Batch }) {
			call.Settled, call.Open = false, true
		}
		switch {
		case slices.Contains(f.how.forget, call.Name):
			forgotten[name] = true
		case call.Settled:
			names = slices.DeleteFunc(names, func(other jobs.Name) bool { return other == name })
		case call.Open && !f.leaves && !f.stored && !set.Failures(name).Known:
			t.noteObstacle("the children of map %.64q of job %d were removed, as by a purge", call.Name, f.seq)
		}
	}
	for _, name := range names {
		open = append(open, branch{name: name, children: true, forgotten: forgotten[name]})
	}
	return open
}

// visitBranch takes the next action on the first open batch of a frame: first on its letters, and then on its kept jobs.
func (t *tree) visitBranch(s *step, f *frame, p progress) {
	b, set := f.open[0], t.queue.jobs.Batches()
	switch {
	case !f.entered:
		t.enterBranch(f)
	case f.nextLetter != 0:
		seq := set.NextLetter(b.name, f.nextLetter)
		if seq > t.walk.newest {
			seq, f.reason = 0, cmp.Or(f.reason, "they have died again meanwhile")
		}
		f.nextLetter = following(seq)
		t.visitLetter(s, f, seq)
	case f.nextMember != 0:
		seq := set.Next(b.name, batches.Member, f.nextMember)
		if seq > t.walk.newestJob {
			seq = 0
		}
		f.nextMember = following(seq)
		entersStored := !t.how.alone && f.needs(b, set)
		if !entersStored || !t.enterStored(s, seq) {
			t.enterKept(s, seq, f)
		}
	default:
		if t.moving && t.obstacle == "" && f.needs(b, set) {
			t.warnOfFailures(f, b, p)
		}
		f.open, f.entered = f.open[1:], false
	}
}

// warnOfFailures warns if the job of a frame may still fail of a batch whose members have been visited.
func (t *tree) warnOfFailures(f *frame, b branch, p progress) {
	if failed := t.queue.jobs.Batches().Failures(b.name).Count; failed > 0 {
		p.warn(t.describeFailed(f, b, failed))
		return
	}
	if !f.stored || !f.hadFailures {
		return
	}
	if state := t.queue.jobs.State(f.seq); state == jsapi.JobRunning || state == jsapi.JobDead {
		const remedy = "if it does, repeat the redrive"
		p.warn(fmt.Sprintf("job %d may fail, because it started before its failed children came back: %s", f.seq, remedy))
	}
}

// needs reports whether the job of a frame would fail of the failures in a batch.
func (f *frame) needs(b branch, set *batches.Set) bool {
	handled := b.children && !f.how.force && !f.reopens(b) && set.Failures(b.name).Handled
	return !f.leaves && !b.forgotten && !handled
}

// reopens reports whether a batch stops being handled. That is so for a map that is retried, and for the maps below it,
// which have only inherited that mark. A map whose failure the job has survived is not among its branches.
func (f *frame) reopens(b branch) bool {
	return f.how.retryFailed && b.children && !b.forgotten && !f.leaves
}

func (t *tree) enterBranch(f *frame) {
	b, set := f.open[0], t.queue.jobs.Batches()
	if t.checked == nil {
		t.checked = map[jobs.Name]bool{}
	}
	if t.moving && f.reopens(b) {
		set.UnmarkHandled(b.name)
	}
	failures := set.Failures(b.name)
	seen := t.walk.entered[b.name] || (!t.moving && t.checked[b.name])
	hasStored := b.children && !t.how.alone && failures.Pending > 0
	if seen || (failures.Count == 0 && !hasStored) {
		f.open = f.open[1:]
		return
	}
	t.checked[b.name] = true
	t.walk.entered[b.name] = t.moving
	f.entered, f.reason = true, ""
	f.nextLetter, f.nextMember = 0, 0
	f.hadFailures = f.needs(b, set) && failures.Count > 0
	if f.hadFailures {
		t.examineFailures(f, failures)
	}
	if hasStored || (b.children && t.resumesKept()) {
		f.nextMember = 1
	}
}

// examineFailures starts the search for the letters of the frame's first open batch, or notes why they cannot come back.
func (t *tree) examineFailures(f *frame, failures batches.Failures) {
	switch {
	case failures.Lost && f.open[0].children && !f.stored:
		t.noteObstacle("the children of job %d were cancelled and not kept, as releases before 0.7.0 did", f.seq)
	case failures.Cancelled:
		f.reason = "their batch was cancelled"
	case t.how.alone:
		f.reason = `the dead ones must be redriven too, but the request has declined "relatives"`
	default:
		f.nextLetter = 1
	}
}

// visitLetter enters the letter seq if it belongs to a member of the frame's first open batch. It invalidates f.
func (t *tree) visitLetter(s *step, f *frame, seq uint64) {
	letter := s.readMessage(seq)
	if letter == nil {
		return
	}
	member := headerNumber(letter.Header, jsapi.HdrDeadSequence)
	onStack := slices.ContainsFunc(t.stack, func(other frame) bool { return other.letter == seq })
	if onStack || !t.queue.jobs.Batches().IsMember(f.open[0].name, member) {
		return
	}
	how := t.how.forRelatives()
	if t.walk.selects(letter) {
		how = t.how
	}
	how.reopens = !t.moving && f.reopens(f.open[0])
	job, cause := t.queue.jobOf(letter, member, how)
	if cause != skipNone {
		f.reason = fmt.Sprintf("job %d was skipped, because %s", member, cause.explain())
		return
	}
	t.enterLetter(s, letter, job, how)
}

// leave ends the top frame. In the second pass it stores the frame's job.
func (t *tree) leave(s *step, p progress) *jsapi.Error {
	f, top := t.stack[len(t.stack)-1], t.stack[0].seq
	t.stack = t.stack[:len(t.stack)-1]
	switch {
	case !t.moving || f.leaves || f.stored:
		return nil
	case f.letter == 0:
		return t.resumeKept(s, f.seq, top, p)
	}
	letter, job := t.readLetter(s, f.letter, f.how, p)
	if job == nil {
		return nil
	}
	replays := replaySearch{queue: t.queue}
	replays.visitRedriven(letter, f.how)
	s.bytes += replays.bytes
	s.read += uint64(replays.letters)
	if err := t.queue.moveLetter(s, letter, job, f.how); err != nil {
		return err
	}
	for _, text := range replays.warnings {
		p.warnOfReplay(text)
	}
	if f.how.restart && !f.how.alone {
		t.queue.jobs.Restarted(job.Seq)
	}
	links := t.queue.jobs.Links(job)
	if f.letter != t.letter {
		t.queue.jobs.Batches().MarkRedrivenWith(f.seq, f.letter, top, links)
	}
	if f.letter == t.letter || t.walk.selects(letter) {
		p.countMoved(job, links.Parent)
	} else {
		p.countRelative(letter)
	}
	return nil
}

// resumeKept makes a new job of the kept job seq, which the job with needs.
func (t *tree) resumeKept(s *step, seq, with uint64, p progress) *jsapi.Error {
	q := t.queue
	job := q.stores.Kept.Message(seq)
	if job == nil {
		return nil
	}
	job.Header = jobHeader(job.Header)
	if q.jobs.CanRedrive(seq, job) != batches.Revivable || q.checkKept(seq, job) != skipNone {
		return nil // it has changed since enterKept
	}
	if err := CheckQueueLimits(s.to, job, job.Header); err != nil {
		return err
	}
	if err := s.move(s.to.Plan(), job.Subject, job.Header, job.Payload); err != nil {
		return err
	}
	job.Seq = s.to.Plan().State().LastSeq
	s.bytes += q.jobs.Resume(seq, job)
	q.jobs.Batches().MarkRedrivenWith(seq, 0, with, q.jobs.Links(job))
	p.countResumed()
	return nil
}

// describeFailed returns the warning about the members of a batch that stay failed.
func (t *tree) describeFailed(f *frame, b branch, failed uint64) string {
	relatives := "the jobs that it waits for"
	if b.children {
		relatives = "its children"
	}
	reason := f.reason
	if reason == "" {
		reason = t.explainFailure(b.name)
	}
	return fmt.Sprintf("job %d may fail again, because %d of %s did not come back: %s", f.seq, failed, relatives, reason)
}

// explainFailure describes a failed member of a batch that has no dead letters. It reads only the first results.
func (t *tree) explainFailure(name jobs.Name) string {
	for result := range t.queue.jobs.Batches().Results(name, 0) {
		if result.Position >= stepMessages {
			break
		}
		switch result.State {
		case jsapi.JobCancelled:
			return fmt.Sprintf("job %d was cancelled", result.Seq)
		case jsapi.JobDead:
			return fmt.Sprintf("the dead letter of job %d was deleted or has expired", result.Seq)
		default:
		}
	}
	return "they were cancelled, or their dead letters were deleted or have expired"
}
