// Package duration is the grammar of the durations that users write in flags, job headers, replies and job settings.
//
// A duration is one that time.ParseDuration reads, with these additions:
//
//   - It may start with a number of days of 24 hours: "2d", "1.5d", "1d12h".
//   - Units may be in any case, spelled out, and set off by spaces: "5min", "1 Day 12 hours".
//   - A number alone is seconds.
//
// The server and the Go library share the package. It is not part of the library's promised API.
package duration
