// Package maintenance runs the background tasks of a leader: expiry by max_age and by per-message TTL, with delete
// markers; firings of schedules; removal of old message ids; sweeps of the rows that a purge left; and limits that an
// update lowered. Each runs in bounded steps on the engine's goroutine and leaves a due row or a sweep row, from which
// the next leader continues.
//
// A new kind of per-message timer needs a case in Target.TimerRule and one in timerOp.Plan. Messages that its handler
// stores go through the operation's publish.Appender.
package maintenance
