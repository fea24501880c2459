// Package steps keeps the state with which a job continues where it stopped: its checkpoint, its signals, the time until
// which it is suspended, and the sequences that it had before a redrive. It is a pure state machine over rows: it has no
// goroutine, clock or I/O, and knows nothing of leases. Its caller, package jobqueue, checks that a writer holds the lease,
// and moves the jobs in their schedulers.
//
// # Use
//
//	ParseReply                    read the checkpoint and the signal of a worker's reply
//	Save, Deliver                 write a checkpoint; add it to a delivery
//	Signal, Named, Discard        store, read and remove a signal
//	Suspend, Reschedule, Due      a job begins to wait; a request moves it; a new consumer indexes it
//	Export, Import, Latest        a job becomes a dead letter, is redriven, and is found by an earlier sequence
//	Describe, Details, Summarize  inspect
//	End, Purge                    jobs leave the queue
//	ConsumerSeqFloor              keep the deliveries of a deleted consumer apart from those of its successor
//
// A Store follows the planned state and writes its rows at once. Its caller calls Reload after a plan rebuild. The rows
// belong to the queue, so they outlast its consumers. They are described in docs/contributing/formats.md.
//
// # Cost
//
// A queue in which no job has any of this state has no rows, and its jobs read none. A large value is split into parts, and
// only those that change are written. A checkpoint that grows at its end therefore costs little more than its growth.
// Storing or reading a signal costs the same however many the job has.
package steps
