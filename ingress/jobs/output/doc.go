// Package output keeps the lines that jobs emit, as docs/reference/output-protocol.md specifies. It is a pure state machine
// over a queue's rows: it has no goroutine, clock or I/O, and knows nothing of leases. No method can fail, because output
// must never change a job's outcome. A line that cannot be stored becomes a gap.
//
//	parse.go   the header of a worker's reply
//	append.go  a reply's lines, with their numbers, scopes and keys
//	editor.go  the steps that all changes share
//	events.go  what a death, an end, a redrive and a delivery do
//	page.go    what a follower reads
//	space.go   the limits, and the removal of lines
//	rows.go    the formats, which docs/contributing/formats.md describes
//
// A job with output has a head row, which also holds its newest lines, the tail. A tail that has grown becomes a numbered
// chunk. Most replies and pages therefore touch one small row, which the planner has cached. Chunks are read and deleted one
// by one, because a seek would fill the planner's cache with large rows, and deleting a range would empty that cache.
//
// A Store follows the planned state and writes its rows at once. A queue without output has no rows, and its jobs read none.
package output
