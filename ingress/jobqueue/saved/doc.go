// Package saved charges the saved state of jobs to the quotas: checkpoints, signals, journals, mailboxes and kept results.
//
// A Counter keeps their size in one row of a queue or a dead-letter stream, which package quota reads on every replica. A
// stream without saved state has no such row. Rows from below feature level 12 are counted in the background.
//
// A job frees its state only by ending, and it has to save more to get there. A full quota therefore slows the jobs down
// instead of stopping them. A Gate checks each write, and admits some above the quota within the bounds of an overdraft.
//
// While saves wait, the queue delays the new jobs of the tasks concerned, so that free slots go to started jobs and to tasks
// that save little. Started jobs are never delayed, so many of them can still occupy every slot until the permit passes on.
// While at least half of the running jobs wait to save, job info also names the quota for the ready jobs.
package saved
