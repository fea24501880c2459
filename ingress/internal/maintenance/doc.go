// Package maintenance runs the background tasks of a leader: expiry by max_age, removal of old message ids, sweeps of
// the rows that a purge left, and limits that an update lowered. Each runs in bounded steps on the engine's goroutine
// and leaves a due row or a sweep row, from which the next leader continues.
package maintenance
