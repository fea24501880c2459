// Package holdfast enqueues and runs typed jobs on Holdfast, a durable job queue for NATS.
//
// A [Task] names a kind of job, with the types of its arguments and result. Producers and workers share it:
//
//	var Ship = holdfast.NewTask[Order, string]("ORDERS", "ship")
//
//	c, err := holdfast.Connect("") // NATS_URL, or the local node
//	defer c.Close()
//	job, err := Ship.Enqueue(ctx, c, Order{Number: 17}, holdfast.ID("order-17"))
//	payment, err := job.Result(ctx)
//
//	err = c.Work(ctx, holdfast.Worker{Concurrency: 8}, Ship.Handle(
//		func(ctx context.Context, job *holdfast.Job, o Order) (string, error) {
//			return charge(ctx, o)
//		}))
//
// A queue is created at its first use. Arguments and results travel as plain JSON, so programs in other languages can
// share it. A job runs at least once; make its work safe to repeat.
//
// # Workflows
//
// [NewWorkflow] declares a task that runs in durable steps. Its handler starts from the top in every run. [Step] saves the
// outcome of a function, so that later runs skip it. [Sleep], [WaitFor], [Receive], [WaitForAny] and [Map] suspend the job
// without holding a worker or using an attempt: they return [ErrSuspended], which the handler returns like any other
// error. Steps are found by name, so a deploy may add, remove and reorder them. [OnFailure] names a task that cleans up
// after a job that dies or is cancelled.
//
// # Output
//
// [Job.Emit] streams values, such as a model's tokens, and [Job.Log] and [Job.LogHandler] write the job's log. [Ref.Follow]
// reads both while the job runs, or afterwards. The values of a failed try are withdrawn, and a [Transcript] drops them.
//
// # Tests
//
// [NewTestClient] returns a client that needs no server. It records jobs, and runs them on request.
//
// # Source map
//
// For contributors: a file's prefix names its part. Each part builds on those after it.
//
//   - No prefix: the public API for clients, tasks, enqueues, refs, output and queues.
//   - testclient: a server in memory.
//   - worker: declares queues, runs handlers and chooses their outcomes.
//   - workflow: durable calls, with the engine that replays a journal.
//   - codec and errors: JSON, headers and error types.
//
// An enqueue goes from enqueue.go through api.go to the package transport. A delivered job goes from the package loop,
// which pulls it and keeps its lease, through worker.go to worker_job.go. A worker's message about a job is called a reply,
// and the server's response to it an answer.
package holdfast
