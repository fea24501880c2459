// Package cron parses the patterns of schedules and computes when they fire. The server and the Go library's test client
// share it. It is not part of the library's promised API.
//
// A pattern is "@at" with an RFC 3339 time, "@every" with a duration of at least a second, a cron expression with six
// fields (seconds first), or a name such as "@daily". Only the last two take a time zone; their default is UTC.
// Times are Unix nanoseconds.
//
// # Dialects
//
// Plain streams use the dialect JetStream. A cron expression fires whenever the local clock matches it, so a time that
// daylight saving skips does not fire, and one that it repeats fires twice.
//
// Job queues use the dialect Jobs, which also accepts five fields, 7 for Sunday, and days in "@every". As in Vixie
// cron, an expression whose minute and hour do not begin with "*" names a time of day: if the clock skips that time it
// fires when the clock jumps, and if the clock repeats it only the first one fires.
package cron
