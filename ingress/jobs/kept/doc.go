// Package kept holds the jobs that were cancelled because an ancestor died, so that a redrive of that ancestor, their root,
// can resume them. It is a pure state machine over rows of the queue.
//
// It stores each job's message. The job's journal, checkpoint, signals and ties to batches stay in their own packages, under
// its sequence. The owner, package jobqueue, drops the jobs of a root that has no dead letter any more.
//
// A Store follows the planned state and writes its rows at once. The rows are described in docs/contributing/formats.md.
package kept
