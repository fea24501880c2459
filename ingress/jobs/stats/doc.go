// Package stats counts what happens to the jobs of one queue, by task. It does no I/O.
//
// A Table counts in memory. It keeps at most MaxTasks names, and counts all other tasks as jsapi.JobOtherTasks. Its owner
// takes the new counts from time to time, and Save adds them to two rows of the queue: the current Slot, in a ring that
// covers 24 hours, and the Summary, which lets a list of many queues read one small row for each. A Report merges the
// slots into the reply to JOB.STATS.
//
// Statistics never stop a queue: a row that cannot be decoded counts as empty.
package stats
