// Package batches keeps the batches of a job queue and the jobs that wait for them. It is a pure state machine over
// ordered rows: it has no goroutine, clock or I/O, and knows nothing of consumers. Its owner is package jobqueue.
//
// The main path is short. Add (set.go) counts a new job as a member of its batches, or begins its wait for other
// batches (wait.go). End counts a member's outcome, and queues a task when no member is pending. Step (step.go) runs
// that task: it decides each wait, and tells the owner to release or kill the waiter. rows.go has the stored form of
// all this.
//
// # Terms
//
//	member    a job in a batch; it is pending until it ends
//	waiter    a job that waits for batches to end
//	step      a wait that a running job begins by its reply; unrelated to the method Step
//	link      a row that relates a batch to a member or waiter
//	tag       a link that records some other fact about a batch
//	tie       a relation of a job to a batch that the job's headers do not show; a hold is a tie that keeps the batch
//	stand-in  an existing job that joins a batch in place of a publish that duplicates it
//	shared    describes a child that is also a stand-in, and so may outlast its parent; see shared.go
//	letter    the dead letter of a job
//	stopping  describes a job that has left the queue while its worker still holds a lease
//	task      stored background work on the links of a batch; unrelated to the task of a job
//
// # Use
//
//	Admit, Add, End, Purge        a job is published, is stored or leaves the queue
//	Join, Alias                   a publish is a duplicate
//	Reject, Accept, CheckComplete a member is rejected, or comes after all; a waiter needs all members
//	Preview                       several jobs are published atomically
//	CanSuspend, CanHold, Suspend  a running job begins to wait
//	Poll, SuspendAny, Restart     a job with a journal waits for its first event, or begins again
//	EndWait                       a request ends a wait
//	Cancel                        end all members of a batch
//	Stopping, Stopped             a member leaves the queue while it runs; its lease ends
//	Adopt                         a running job has published a child
//	CancelChildren, CancelTree    end the descendants of a job or a batch
//	RememberChildren, Cascade     end them with the job, and learn when all have stopped
//	At, Conclude, Results         the member at a position; it ends; read what the batch has kept
//	ShareResults, KeepsResultsFor a failure job reads those of its failed job
//	AddLetter                     a job has become a dead letter
//	CanRevive, Revive, Correct    a dead letter is redriven, or removed by a late ack
//	CanAct, MarkHandled, Handled  a parent acts on the failures of its children
//	Resume, NextVisit, Blocked    a dead member is skipped; find the letters that it has caused
//	EndKept, ReleaseKept, DropKept a job is cancelled for a dead ancestor; it is resumed, or not
//	Failures, ChildBatches        a redrive looks for the relatives that a job needs; see relatives.go
//	Deadline, Step                the work that a change leaves behind
//	Status, Describe, Info, Next  inspect
//
// A Set follows the planned state and writes its rows at once. Its owner calls Load again after a plan rebuild.
//
// # Rules
//
// A batch counts its members. Its first waiter closes it, so a job can only wait for earlier jobs. A wait is decided when
// none of its batches has a pending member. A redrive makes a member pending again, even in a closed batch.
// A wait also lasts while a member that has ended, such as a cancelled one, still has a lease.
//
// A batch accounts for every publish that names it. The original of a duplicate joins in its place. A rejected member
// is remembered until it is published again; until then the batch takes no waiter that needs all members to be done.
//
// A member may have a position, at which the batch keeps its result. A parent holds the batches of its children, and a
// waiter those with results; see the type tie. A closed batch drops its results when the last of these jobs has ended and
// has no dead letter. Its positions stay, so that a publisher can still start over.
//
// A batch without pending members, waiters or holders is idle. It is forgotten after Keep, but not while one of its jobs is
// a dead letter.
//
// A batch links to its members and waiters until it is forgotten, also to those that have ended. Work that follows these
// links is a task: to decide waits, to cancel members, or to delete results or links. Tasks take turns, and are stored
// with their position, so the next leader continues them.
//
// # Cost
//
// Step does about MaxStep row operations, and every other call a few for each batch that its job is in or holds. A queue
// without batches has no rows, and its jobs read none. The rows are described in docs/contributing/formats.md.
package batches
