// Package history records how the jobs of a job queue end, and keeps their errors and progress until then.
//
// A record is one message in the queue's history stream, with the final jsapi.JobInfo of a job. A queue and its history
// stream are in one Raft group, so the envelope (Raft entry) that removes a job also appends its record. A record that
// cannot be stored is dropped and counted: history never blocks a job's end. Everything runs on the engine's goroutine
// and follows the planned state, which includes the envelopes that are not yet applied.
//
// # Files
//
//	reply.go     ParseReply reads the result, error and progress from a worker's reply
//	notes.go     stores the errors and progress of a job, its notes, while the job is in the queue
//	queue.go     End completes a job's info and appends its record; Record reads records
//	ids.go       SeqOfID finds the job that has an ID; the row of an ID is in idrow.go
//	retained.go  keeps the IDs of records that are removed before the history's max_age
//	encode.go    encodes a record
//	index.go     maintains the rows that find a record by its job's sequence or ID
//	segments.go  the part of that index that covers packed records
//	tenants.go   lists the tenants that have records
//	watch.go     Watcher, on every node, compares the histories with the free space of its disk and of the quotas
//	shortage.go  decides when the disk of a replica that does not lead has been short of space for long enough
//	evict.go     Evictor, on a group's leader, shrinks histories when a Watcher asks for it
//	shrink.go    removes the oldest records
//
// # Storage
//
// Notes are rows of the queue, so they outlive its consumers. The index rows belong to the history stream. Their keys
// include the queue's stream ID, so that a new queue of the same name does not see the records of its predecessor. A
// queue without history reads and writes none of these rows. They are described in docs/contributing/formats.md.
//
// From feature level 11, records are packed: those of one envelope share a compact row (see storage/pack). Every reader
// still gets one JSON message per job.
//
// When space is short, old records give way so that jobs can still be stored. Their IDs stay taken.
// Low disk space does not keep a new record from being written.
package history
