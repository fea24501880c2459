// Package deadletter moves the dead jobs of a job queue to its dead-letter stream, and back on request.
//
// Both streams are in one group, so one envelope stores a message in one stream and removes it from the other. Either
// direction works in bounded steps on the engine's goroutine, one envelope at a time.
//
// The move stores no state of its own: a dead job stays in its queue until a step takes it, under any leader. A redrive
// that needs more than one step keeps a sweep row on the queue, from which the next leader continues and replies. Its
// cursor is the dead-letter stream's id with flags, the limit and the number skipped as uvarints, any steps to forget, and
// a plan.PurgeCursor.
//
// The saved state of a job moves into rows of the dead-letter stream, and is removed with its letter.
//
// An ack that arrives after its job has moved removes the letter. An index in memory finds it among the newest ones.
package deadletter
