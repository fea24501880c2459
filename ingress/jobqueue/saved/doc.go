// Package saved charges the saved state of jobs to the quotas: checkpoints, signals, journals, mailboxes and kept results.
//
// A Counter keeps their size in one row of a queue or a dead-letter stream, which package quota reads on every replica. A
// stream without saved state has no such row. Rows from below feature level 12 are counted in the background.
//
// A job frees its state only by ending, and it has to save more to get there. A full quota therefore slows the jobs down
// instead of stopping them. A Gate checks each write, and admits some above the quota within the bounds of an overdraft.
package saved
