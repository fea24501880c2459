// Package kept holds the jobs that have left a queue, but may be resumed. Each has a root. That is either the ancestor whose
// death has cancelled the job, and whose redrive resumes it, or a removal (package removal), whose undo resumes it. The
// package is a pure state machine over rows of the queue.
//
// It stores each job's message. The job's journal, checkpoint, signals and ties to batches stay in their own packages, under
// its sequence. The owner, package jobqueue, drops the jobs of a root that has no dead letter any more, or has expired.
//
// A Store follows the planned state and writes its rows at once. The rows are described in docs/contributing/formats.md.
package kept
