// Package journal keeps the state of workflows: each job's journal, its waits, its mailbox, and the arguments of its latest
// restart. A journal is the list of entries in which a worker saves the outcomes of steps. The Store keeps each entry as a
// line: the entry with its time in front. A run is one delivery of the job, and is identified by its consumer sequence.
//
// The package is a pure state machine over rows: it has no goroutine, clock or I/O, and knows nothing of leases. Its caller,
// package jobqueue, checks that a writer holds the lease, and moves the jobs in their schedulers.
//
// # Use
//
//	ParseReply, Check, Append    a worker saves entries
//	Note, AwaitedMap, AppendOwn  the server adds entries of its own
//	Deliver, Read                a run gets its journal
//	Events, Suspend, Resume      a run waits
//	Mailbox, Send                a client sends a message
//	IsOpen, Answer, OpenAsks     a client answers an ask
//	Receives, Withdraw           a workflow ends with unread messages
//	BeginsWork, MarkBegun        a workflow outlasts its replacement
//	Restart, WithArguments       a workflow begins again
//	Version, PutOff, Routing     a job waits for code that can run it
//	Describe, Page, Summarize    inspect
//	Keep, Drop, Purge            jobs leave the queue
//
// A Store follows the planned state and writes its rows at once. Its caller calls Reload after a plan rebuild. The rows
// belong to the queue, so they outlast its consumers. They are described in docs/contributing/formats.md.
//
// # Cost
//
// An append writes its entries and two small rows, and reads no earlier entry. Each journal and each mailbox has an ID of
// its own in its keys, so a restart never reuses a deleted range of keys. The Store holds nothing about a job in memory. A
// queue without workflows has no rows, and its jobs read none.
package journal
