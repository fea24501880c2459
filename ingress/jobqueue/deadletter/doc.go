// Package deadletter moves the dead jobs of a job queue to its dead-letter stream, and back on request. A message of
// that stream is called a letter.
//
// Both streams are in one Raft group, so one envelope (Raft entry) stores a message in one stream and removes it from
// the other. Either direction works in bounded steps on the engine's goroutine, one envelope at a time.
//
//	move.go     the move: Wake turns dead jobs into letters, with the headers of header.go
//	redrive.go  the redrive: Redrive turns letters into new jobs, except those that skip.go rejects
//	reused.go   the jobs whose IDs later jobs have taken
//	tree.go     the relatives that come back with each of these jobs
//	recall.go   the recall: an ack that arrives after its job has moved removes the letter
//	restore.go  the letters that a restored queue takes from the queue that it replaces
//	single.go   access to single letters for other packages
//
// The move stores no state of its own: a dead job stays in its queue until a step takes it, under any leader. A redrive
// that needs more than one step stores its cursor (cursor.go) in a sweep row of the queue, from which the next leader
// continues and replies.
//
// The saved state of a job (saved.go, journals.go) moves into rows of the dead-letter stream, and is removed with its
// letter.
package deadletter
