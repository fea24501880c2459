// Package jobqueue turns a stream into a job queue. A Queue is one job queue in one leadership term, and a jobConsumer is
// one of its consumers, with the scheduler (package jobs) that decides which job runs next.
//
// Everything runs on the engine's goroutine. Each change is an operation (plan.Op): its Plan method changes the planned
// state and adds rows to the open envelope, which becomes one Raft entry. Its Done method runs once that is committed and
// applied, and only then sends an answer or a job. If an envelope fails, the plan is rebuilt and Plan runs again.
//
// # A job from enqueue to ack
//
//  1. Package publish validates the job with jobs.Rules, and checks it for duplicates, replacements and batches through
//     publish.JobQueue, which publishHook implements.
//  2. The stream stores the message and calls Queue.Stored (store.go). That claims the job's ID and unique name, adds the
//     job to its batches and to its consumer's scheduler, and requests a dispatch.
//  3. consumer.Scheduler.WakeReady calls jobConsumer.Dispatch (dispatch.go), which submits a dispatchOp. That usually
//     happens at the end of the same turn of the engine, but later if time is up or leadership is not confirmed.
//  4. The waiting pulls belong to package deliver, so dispatchOp.Plan calls deliver.Consumer.Dispatch. That calls back:
//     jobConsumer.Peek asks the scheduler for the next job, and jobConsumer.Take leases it. The delivery waits in deliver's
//     outbox.
//  5. Queue.Seal writes the scheduler's rows, and the envelope is proposed, usually with both the job and its lease. After
//     the commit, dispatchOp.Done calls deliver.Consumer.ReleaseJobs, which sends the job.
//  6. The worker's reply arrives at jobConsumer.Ack (ack.go), or with others at AckMany (replies.go), and is parsed into
//     a workerReply (ack_parse.go). ackOp.Plan passes that to the scheduler, which renews the lease, or retries, kills or
//     finishes the job. Without a reply, expireLeasesOp (consumer.go) ends the lease.
//  7. For a finished job, Queue.endJob (end.go) removes the message. The same envelope frees the job's names and key, counts
//     it in its batches, and appends its record to the history. ackOp.Done then confirms the ack.
//
// A dead job stays in the queue until package deadletter has moved it (dead.go).
//
// # Other files
//
//	ack_steps.go, steps.go      checkpoints and signals
//	ack_journal.go              the replies of workflows; also ack_unread.go, suspensions.go and versions.go
//	unread_letter.go            the dead letter for the unread messages of a workflow that is done
//	digests.go                  the messages that publishes carry
//	replaced.go                 workflows that outlast their replacement
//	batches.go                  batches and their waiters; also batches_members.go, batches_skip.go and children.go
//	kept.go, relatives.go       the descendants that a death cancels, and the relatives that a redrive brings back
//	removals.go, undo.go        purges and bulk cancels, and their undo; also the files that begin with these names
//	failures.go                 failure jobs
//	outputs.go                  the lines that jobs emit; outputs_sweep.go removes them
//	requests.go                 the JOB requests; also views.go, workers.go, stats.go and release.go
//	task_options.go             the options that jobs get from the declaration of their task
//	services.go                 several consumers on one queue; also keys.go and handover.go
//	tenants.go, erase.go        the settings of single tenants, and erasing; tenants_list.go lists the tenants
//	limits.go, limits_views.go  the limits of tasks, and their reports
//	purged.go                   the records of jobs that are removed while they run
//	late.go                     the late firings of schedules
//	catchup.go                  how a restored queue catches up with the time since its backup
//	backlog.go, repair.go       building an index, and rebuilding an inconsistent one
//	info.go                     a consumer's info; its warnings are in warnings.go, ascii.go and leftovers.go
//	recorder.go                 counting for the statistics
//	quota.go, postpone.go       delays for a full quota, and for a corrected clock
//	receipts.go                 the IDs by which a job and its record recognize a repeated request
//	enqueues.go, alias.go       repeated coalesced enqueues, and IDs that several jobs share
//	processes.go                what worker processes run for other Raft groups
//
// # Terms
//
//	reply, answer   a worker sends a reply to a job's ack subject, and the server answers it
//	lease           a worker's right to run one attempt of a job, until it replies or the lease expires
//	envelope        the changes that become one Raft entry; Plan returns the number of the one that its Done waits for
//	planner's lane  a queue of operations that wait for the planner; unrelated to a lane of jobs in package jobs
//	index           the rows of one consumer's scheduler
//	batch           a named group of jobs, its members, for which other jobs can wait
//	workflow        a job that saves its steps in a journal, and replays them in each run
//	service         a consumer that takes some of the queue's tasks; the default consumer takes the rest
//	removal         one purge or bulk cancel, whose jobs are kept for an undo
//	record          the entry of an ended job in the queue's history
//	gone job        a job that has left the stream while a worker still holds its lease
//	review          a pass in steps over a consumer's waiting jobs, after a change that affects many of them
//	census          a pass in steps over a consumer's lanes, for the figures that depend on all of them
//	debounce series a job and its successive replacements, none of which has run
//
// # Packages
//
//	control     the JOB requests
//	deadletter  dead letters and redrive
//	history     records of ended jobs, and the errors and progress of stored ones
//	saved       the size of all saved state, and which jobs may save more at a full quota
//
// The rules without I/O are in ingress/jobs.
package jobqueue
