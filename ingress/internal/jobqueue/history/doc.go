// Package history records how the jobs of a job queue end, and keeps their errors and progress until then.
//
// A queue and its history stream are in one group, so the envelope that removes a job also appends its record. A record
// that cannot be stored is dropped and counted: history never blocks a job's end. Everything runs on the engine's
// goroutine and follows the planned state.
//
// Errors and progress are rows of the queue, so they outlive its consumers. The history stream has rows that find a
// record by its job's sequence or ID. Their keys include the queue's stream ID, so that a new queue of the same name
// does not see the records of its predecessor. The rows are described in docs/contributing/formats.md.
//
// From feature level 11, the records of one envelope share a compact row (see storage/pack), and segments finds them.
// Every reader still gets one JSON message per job.
//
// Histories give way to jobs. On every node a Watcher compares them with the free space of its disk and of the quotas, and
// asks a group's Evictor to remove the oldest records. A low disk does not keep a record from being written.
//
// A queue without history reads and writes none of these rows.
package history
