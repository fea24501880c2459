// Package jobs decides which job of a queue runs next. Its main type, Scheduler, is a state machine over ordered rows for
// one consumer. It has no goroutine, clock or I/O: its owner, package jobqueue, supplies the rows, the time and randomness.
//
// A Scheduler works on planned state, which includes changes that Raft has not committed yet. The owner reports a change of
// the stream in the same envelope (Raft entry) that makes it, and calls Flush before it seals the envelope. The rows are
// then complete, so the owner can drop the Scheduler and Load it again whenever planned changes are discarded.
//
// # The states of a job
//
//	State      Where the job is                               How it leaves
//	backlog    only in the stream                             Index
//	blocked    in the chain of its key, or parked             the key is released
//	delayed    in a lane, at a future time                    its time comes; no row moves
//	ready      in a lane, or in one of its lines              Peek, Admit and Take
//	running    in a lease                                     Ack finishes it; Nak, Snooze or expiry resumes it in its lane
//	dead       in the dead list, after Term or its last try   the owner moves it to the dead letters, and calls Remove
//
// The main path is Rules.Check and Rules.Read (job.go), Add (index.go), Peek and Take (take.go), and Ack or Nak (reply.go).
// ProcessDue (scheduler.go) expires leases. Remove takes a job out of any state, but a lease lasts until its worker replies
// or it expires, even if its job has left the stream.
//
// # The parts of a Scheduler
//
// Each part owns its fields, and uses only parts that are listed above it.
//
//	policy       the settings, the clock, randomness and the Owner     policy.go, tenants.go
//	rowStore     rows, sorted lists of rows, and the first error       rows.go, list.go, pack.go, kept.go
//	backlog      the stored jobs that are not indexed yet              backlog.go
//	roster       the workers that hold leases, and trials              roster.go, lost.go
//	rateLimiter  the consumer's rate and the rate per tenant           rate.go, pace.go
//	holdTable    the holds on the consumer and on its tenants          holds.go
//	gateTable    the allowances of the limits' values, and their gates  gate.go, values.go
//	delayCounts  the number of delayed jobs                            delays.go
//	laneSet      the lanes, and the order in which they deliver        lane.go, laneset.go, turns.go, line.go
//	leaseTable   the leases                                            lease.go, leasetable.go
//	keyTable     the owner and the chain of each key                   key.go, chain.go, inherit.go
//	jobIndex     moves jobs between lanes, chains and the dead list    index.go, keyowner.go, park.go, dead.go
//
// The roster also uses a Processes (processes.go), which is not a part: the Schedulers of one Raft group and account share
// it. It exchanges reports with the other Raft groups (groups.go).
//
// The state row (state.go) stores the counts and list heads of all parts. Census reports on the lanes, Rebuild replaces a
// corrupt index, Review revisits waiting jobs after a change that affects many, and Handover tracks jobs that move to
// another consumer. docs/contributing/formats.md describes the rows.
//
// The rest of the package needs no Scheduler. Rules, CheckHeader and LinkReader read and validate the headers of a job.
// Unique, Debounces and Schedules keep rows that belong to the whole queue.
//
// # Terms
//
//   - An entry is the record of a job in the index.
//   - A lane holds the jobs of one tenant and priority, sorted by due time. Lanes of one priority take turns. A job is new
//     while its position follows from its message, and resumed once it has been put back or moved. A pack is a row that
//     holds several new jobs.
//   - A class is a priority, either of the ordinary lanes or of the reserved lanes, whose jobs need a worker that supports
//     workflows (reserve.go).
//   - Jobs with the same key run one at a time, in order. The first is the key's owner, and the others wait in its chain.
//     The key's owner is parked while another consumer of the queue holds the key.
//   - A lease is a delivery whose worker has not replied yet. Its job is gone if it has left the stream meanwhile.
//   - "The owner" alone is always the caller of the Scheduler (see Owner), never a key's owner.
//   - A position is the time and the ID by which a list of rows is sorted (list.go). A bucket is a row that counts the
//     delayed jobs of one second (delays.go).
//   - A lane is listed while its turn is stored in a row, and resident while it is kept in memory instead (laneset.go).
//   - A slot is the earliest time of a delivery under a rate, and a pace is a tenant's or value's state under it (pace.go).
//   - A hold stops the deliveries of a consumer, a tenant or a value for a time, at a worker's request (holds.go).
//   - A held run has failed without using an attempt, usually together with a hold (held.go).
//   - A tenant may have limits of its own, a weight and a pause, which the owner supplies (tenants.go).
//   - A value is the part of a limit that one text of a label selects (values.go). A line holds the jobs of one lane and
//     value (line.go), and a gate the lines that wait until a value has room (gate.go). A lone job may need no
//     line (lone.go).
//   - A kept row saves a job's entry while a Rebuild replaces the index (kept.go).
//   - A lease is ahead if its worker has asked for more jobs than it has slots (ahead.go).
//   - A grace prolongs a lease whose worker could not renew it during an outage (grace.go).
//
// These terms concern workers, and the search for a job that crashes them (lost.go):
//
//   - A pull is a worker's request for jobs. A worker is named if its pulls carry a worker ID, and otherwise unnamed.
//   - A holder (leaseHolder) is a worker with leases as one consumer sees it. A process (workerProcess) is the same worker,
//     with the same ID, across all consumers of the Raft group and account.
//   - A loss is a lease that has expired. Its job is a suspect until a worker next replies for it.
//   - A lost delivery has never reached its worker, and is no loss (undelivered.go). Nor is a last attempt that its worker
//     has promised to renew first, and has not renewed (lastattempt.go).
//   - A trial starts a suspect alone on an idle process, which takes no other job during the trial window. That window is
//     the ack wait, up to maxTrialWindow. A long job is one that has run for longer than the window.
//   - A suspect's share is the highest number of suspects that its process may run at a time.
//   - To drain a process is to give it no jobs, so that it becomes idle for a trial.
//   - A group is always a Raft group. In a cluster with several, a trial claims a process instead of draining it, which
//     stops all groups from giving it jobs.
//
// # Cost
//
// A call does a constant number of row operations, with these exceptions: Peek, ProcessDue, Review and Dead do up to MaxStep
// steps, Find reads up to maxFind rows, Rebuild.Collect up to collectStep, Flush writes the lanes that changed, and Load
// reads the holds, the leases and the lanes of their tenants. A job with a key also costs a few reads in each other consumer
// that has jobs.
//
// Memory grows with the leases and holds, not with the waiting jobs, except for a few dozen bytes per lane in the Census.
//
// # Packages
//
// The packages below this one hold further rules, also without I/O:
//
//	batches     batches, their waiters and results, and the children of jobs
//	steps       checkpoints, signals and the earlier sequences of redriven jobs
//	failure     failure tasks, and the jobs that run them
//	kept        the jobs that are cancelled for a dead ancestor, until its redrive
//	late        the firings of schedules that wait for a failing job
//	journal     the entries, waits and restarts of workflows
//	mailbox     the messages of one job
//	output      the lines that jobs emit, and the pages that followers read
//	stats       outcomes and durations by task, for 24 hours
//	defaultid   the IDs of jobs that were enqueued without one
//	options     the attempts, backoff, timeout and priority that workers declare for their tasks
//	tenants     the settings and counts of single tenants
//	tasklimits  the settings of limits and of their values
//	rowkind     the first bytes of the keys of all rows
//	writeback   the buffer and redo log of a busy index
package jobs
