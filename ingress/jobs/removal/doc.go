// Package removal lists the removals of a job queue. A removal is one purge or bulk cancel, whose jobs are kept for a time
// so that an undo can resume them. The jobs themselves are in package kept, where each removal is a root.
//
// A Store is a pure state machine over rows of the queue, which docs/contributing/formats.md describes. It follows the
// planned state. Its owner, package jobqueue, calls Flush before an envelope is sealed, and Reload after a plan rebuild.
package removal
