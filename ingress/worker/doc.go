// Package worker runs a function for each job of a Holdfast job queue.
//
// [Run] is the loop of a service, and [RunOne] runs a single job for a test. Both are ordinary NATS clients. They need
// permission for the consumer's info, pull and ack subjects only. A job's info shows the connection's name as its
// worker, or else the host and the process ID. The pulls, leases and replies are those of the Go library's package loop.
//
// # Outcomes
//
// The return values of the [Handler] decide what becomes of a job:
//
//	result, nil          The job is done. A queue with history keeps the result.
//	any error, a panic   The job is retried after a growing delay, until it has used its attempts.
//	RetryAfter(err, d)   The same, after the delay d.
//	Permanent(err)       The job becomes a dead letter at once.
//	Snooze(d)            The job runs again after d, and this run uses no attempt.
//	Wait(step, batch)    The job runs again when the batch has ended, and this run uses no attempt.
//	WaitForSignal(n, d)  The job runs again when it has the signal n, or after d, and this run uses no attempt.
//
// The outcome is sent until the server confirms it, also through a leader change. A job can still run more than once, for
// example if its worker crashes, so a handler must be safe to repeat.
//
// # Steps
//
// A job can publish children with the header Holdfast-Batch, and return [Wait] with the name of its next step. Its
// next run reads the step from [Job.Progress], and the children's results with [Info]. Give each child a Holdfast-Id that
// derives from the job, so that a repeated step publishes nothing twice.
//
// [Job.SaveCheckpoint] stores how far a job has come. Unlike progress, it is confirmed, and survives a redrive.
//
// # Leases and cancellation
//
// A worker pulls as many jobs as it has free slots. If its handlers are much shorter than a commit, it also leases some of a
// backlog ahead, and returns those that have not started within 250 ms.
//
// It renews the lease of each running job every 5 s, or every third of the consumer's ack_wait if that is less. The
// handler's context ends when it should stop, and [context.Cause] says why: [ErrCancelled], [ErrLeaseLost], [ErrShutdown],
// or [context.DeadlineExceeded] for the job's Holdfast-Timeout. Test for them with [errors.Is].
//
// A worker that cannot renew a lease stops the job with [ErrLeaseLost] a third of ack_wait, and at most 10 s, before the
// lease can end. While a server answers pings, it allows at least 15 s for an election. If the cluster was down, the job
// has used no attempt. [Config.OutlastOutages] lets jobs continue instead.
//
// # Abandoned handlers
//
// A handler that is still running 15 s after a timeout, a cancellation or a lost lease is abandoned: the worker fails the
// attempt, tells [Config.OnError] and frees the slot. Go cannot stop the handler, so it may run beside the job's retry. A
// cancelled job, or one with a key that has timed out, keeps its lease until the handler returns, for up to another minute.
// While as many abandoned handlers are running as the worker has slots, and at least ten, the worker takes no jobs, and
// [Config.OnReady] gets [ErrAbandoned].
//
// # Slow links
//
// Results, errors and checkpoints are sent only as fast as the link carries them, and renewals do not wait for them.
// A reply is repeated only after it has reached the server, or the connection was lost.
package worker
