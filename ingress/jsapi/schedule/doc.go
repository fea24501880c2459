// Package schedule parses the patterns of JetStream's message schedules and computes when they fire.
//
// A pattern is "@at" with an RFC 3339 time, "@every" with a duration of at least a second, a cron expression with six
// fields (seconds first), or a name such as "@daily". Only the last two take a time zone; their default is UTC. The
// time zone database is embedded, for hosts that have none. Times are Unix nanoseconds of the cluster clock.
//
// # Named schedules
//
// JOB.SCHEDULE stores a schedule as a message of its job queue, like a published one, but on a subject that is derived from
// its name and that publishers cannot use. The message holds all of its settings, so every copy of the queue has them.
//
// # Dialects
//
// Plain streams use the dialect JetStream. A cron expression fires whenever the local clock matches it, so a time that
// daylight saving skips does not fire, and one that it repeats fires twice.
//
// Job queues use the dialect Jobs, which also accepts five fields, 7 for Sunday, and days in "@every". As in Vixie
// cron, an expression whose minute and hour do not begin with "*" names a time of day: if the clock skips that time it
// fires when the clock jumps, and if the clock repeats it only the first one fires.
package schedule
