// Package schedule has the rules of JetStream's message schedules, whose patterns the package cron reads. The time zone
// database is embedded, for hosts that have none. Times are Unix nanoseconds of the cluster clock.
//
// # Named schedules
//
// JOB.SCHEDULE stores a schedule as a message of its job queue, like a published one, but on a subject that is derived from
// its name and that publishers cannot use. The message holds all of its settings, so every copy of the queue has them.
package schedule
