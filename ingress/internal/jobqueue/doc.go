// Package jobqueue turns a stream into a job queue. A Queue is one job queue in one leadership term. Everything runs on the
// engine's goroutine and changes the planned state (package plan), so a reply or a delivery leaves the node only once its
// change is committed.
//
// # From publish to record
//
//  1. Package publish validates the job's headers with jobs.Rules. It asks the Queue for duplicates, replacements and
//     batches through the hooks that Queue.Configure installs (store.go, members.go).
//  2. The stream stores the message and calls Queue.Stored, which claims the job's ID and unique name, joins its batches
//     (workflows.go) and adds it to the scheduler of its consumer. A consumer that is created later finds it in backlog.go.
//  3. A worker pulls. The scheduler picks the next job by time, priority, key and tenant, and records a lease. The job
//     is sent once the lease is committed (dispatch.go).
//  4. The worker's reply (ack.go) or the end of the lease (consumer.go) retries, suspends, kills or finishes the job.
//  5. A dead job stays in the queue until package deadletter has moved it (dead.go).
//  6. Queue.end is given the cause and removes the job (end.go). The same envelope frees its names and its key, counts it in
//     its batches, and appends its record to the history.
//
// The jobs of a task move to another consumer when a service claims it (services.go).
//
// JOB requests read and change jobs at any step (requests.go). A running job can publish children (children.go). After a
// dead job was skipped, the jobs that died because of it are redriven (resume.go).
//
// # Packages
//
//	jobs        headers, and which job runs next; no I/O
//	workflow    batches and their waiters; no I/O
//	steps       checkpoints, signals and the earlier sequences of redriven jobs; no I/O
//	history     records of ended jobs, and the errors and progress of stored ones
//	deadletter  dead letters and redrive
//	control     the JOB requests
//	coalesce    the format of messages with many jobs or replies (enqueues.go, replies.go); no I/O
//	writeback   the buffer and journal of a busy index
//
// Package consumer keeps the waiting pulls and sends the messages. It calls this package through consumer.Jobs.
package jobqueue
