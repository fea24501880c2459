// Package schedule parses the patterns of JetStream's message schedules and computes when they fire.
//
// A pattern is "@at" with an RFC 3339 time, "@every" with a duration of at least a second, a cron expression with six
// fields (seconds first), or a name such as "@daily". Only the last two take a time zone; their default is UTC. The
// time zone database is embedded, for hosts that have none. Times are Unix nanoseconds of the cluster clock.
package schedule
