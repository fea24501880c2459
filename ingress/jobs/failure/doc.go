// Package failure keeps the failure tasks of a job queue. A job that dies, is cancelled or expires is a failed job. A
// worker may declare a failure task for a task. When a job of that task fails, the same envelope (Raft entry) stores
// one job of the failure task, which is called its failure job.
//
// Tasks holds the declarations and composes failure jobs. Store links failure jobs to their failed jobs. A job is a failure
// job only if the Store has a Record of it, so no publisher can make one.
//
// Both are pure state machines over the queue's rows, which docs/contributing/formats.md describes. They follow the planned
// state, and their owner calls Reload after a plan rebuild.
package failure
