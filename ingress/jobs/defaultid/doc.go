// Package defaultid gives an ID to each job that was enqueued without one, so that its handler can build an idempotency
// key. It does no I/O.
//
// The ID is derived from the job's sequence and time, so nothing is stored for it. It reaches the worker as the job's alias.
// Only a redrive, which gives the job a new sequence, stores that alias with the job.
package defaultid
