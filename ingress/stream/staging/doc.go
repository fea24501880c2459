// Package staging keeps the open batch publishes of a stream in its leader's memory. It belongs to the engine's goroutine.
//
// # Atomic batches
//
// The messages of an atomic batch wait here until its commit, and then become one publish.Atomic, which stores all of
// them in one envelope or none. A gap in the batch's sequence, a limit or a timeout drops the batch. Nothing is replicated
// before the commit, so a leader that fails loses its open batches, and their commits get "incomplete".
//
// # Fast batches
//
// The messages of a fast batch are stored as they arrive. The reply subject carries the protocol, and one acknowledgement
// covers many messages. Each message, ping and gap is a planner operation that waits for the ones before it, so replies
// keep their order and report only committed messages. In the mode "fail", nothing is stored after a gap or an error.
//
// # Memory and transfers
//
// Open batches count in the planner's budget, of which they may take half. In a planned transfer the old leader passes
// them to its successor (Export, Resume), and the clients notice nothing.
package staging
