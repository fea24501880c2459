// Package jobqueue turns a stream into a job queue. A Queue is one job queue in one leadership term. Everything runs on the
// engine's goroutine and changes the planned state (package plan), so a reply or a delivery leaves the node only once its
// change is committed.
//
// # From publish to record
//
// Package declare creates a queue with its dead letters, history and consumer. A job comes from a client, from a schedule,
// or from a running job as its child (children.go).
//
//  1. Package publish splits a coalesced message into its jobs, and validates each job's headers with jobs.Rules. It asks
//     the Queue for duplicates, replacements and batches through the hooks that Queue.Configure installs (store.go,
//     members.go). The outcomes of a coalesced message are kept, so that its repeat stores nothing (enqueues.go).
//  2. The stream stores the message and calls Queue.Stored, which claims the job's ID and unique name, joins its batches
//     (workflows.go) and adds it to the scheduler of its consumer. A consumer that is created later finds it in backlog.go,
//     and a service that claims its task takes it over (services.go), until it releases that task (release.go).
//  3. A worker pulls. The scheduler picks the next job by time, priority, key and tenant, and records a lease. The job
//     is sent with its checkpoint once the lease is committed (dispatch.go), coalesced if the pull asked for that.
//  4. The holder of the lease may save a checkpoint, and suspend the job until a time or a signal (ack_steps.go), or until
//     its children have ended. A workflow appends to its journal instead, and waits for the first of several events
//     (ack_journal.go, suspensions.go). The job then returns to step 3.
//  5. The worker's reply (ack.go; replies.go for many in one message) or the end of the lease (consumer.go) retries,
//     kills or finishes the job.
//  6. A dead job stays in the queue until package deadletter has moved it, with its checkpoint and signals (dead.go).
//  7. Queue.end is given the cause and removes the job (end.go). The same envelope frees its names and its key, counts it in
//     its batches, which may keep its result, and appends its record to the history. The records of one envelope share a
//     row (package storage/pack).
//
// The envelope of a death, a cancel or an expiry also stores the job's failure job, if it has one (failures.go).
//
// A workflow is put off while no worker's code can run it (versions.go). Its unread messages may restart it in place of its
// end (ack_unread.go), and its descendants may end with it (end.go).
//
// JOB requests read and change jobs at any step (requests.go). After a dead job was skipped, the jobs that died because of
// it are redriven (resume.go).
//
// An index that turns out to be inconsistent stops only its consumer, and is rebuilt (repair.go).
//
// A full quota limits what jobs save, and postpones new ones (quota.go). The leaders of different groups exchange what their
// workers run, so that a crash is blamed on the right job (processes.go).
//
// Each step is counted for the statistics once it is applied (recorder.go).
//
// # Packages
//
//	jobs        headers, and which job runs next; no I/O
//	batches     batches, their waiters and results, and the children of jobs; no I/O
//	steps       checkpoints, signals and the earlier sequences of redriven jobs; no I/O
//	failure     failure tasks, and the jobs that run them; no I/O
//	saved       the size of all saved state, and who may save more at a full quota
//	journal     the entries, waits and restarts of workflows; no I/O
//	mailbox     the messages of one job; no I/O
//	history     records of ended jobs, and the errors and progress of stored ones
//	stats       outcomes and durations by task, for 24 hours; no I/O
//	deadletter  dead letters and redrive
//	control     the JOB requests
//	coalesce    the format of messages with many jobs or replies; no I/O
//	writeback   the buffer and journal of a busy index
//
// Package consumer keeps the waiting pulls and sends the messages. It calls this package through consumer.Jobs.
package jobqueue
