// Package clock is a replica's cluster clock, which timestamps messages and measures their age. A failover moves a running
// clock by at most 200 ms. It ignores a step of a wall clock, because a clock that jumps forward deletes messages by age.
//
// The caller supplies CLOCK_BOOTTIME and the wall clock; Boottime and BootID read the machine's. Times are Unix
// nanoseconds.
//
// A Timeline (storage/timeline) records the clock's corrections: a gap is cluster time that did not really pass, and the
// offset is how far the clock is permanently ahead of wall time.
//
// # Rules
//
//   - A follower copies its leader's clock (Observe) and advances it with its own CLOCK_BOOTTIME, so a new leader
//     continues the previous leader's clock.
//   - Now is never below the last stored time (Stored), and never goes backwards while the replica leads.
//   - The clock continues across restarts within one boot (Persist, Restore). After a reboot it is stopped, and the
//     persisted time is a lower bound.
//   - Wall time is the lower median of the voters heard within Fresh, including this one. It is used in two cases. A
//     term that starts without a running clock adopts it (Lead). A leader jumps forward to it once it has been more
//     than Tolerance ahead for AcceptAfter (Overdue), or on an operator's command (Accept). It records the jump as
//     a gap first (SetTimeline), and so shortens no wait.
//   - After either case, unless the store is empty at the start of the term, nothing may expire by age for AcceptAfter
//     (AgeTrusted). Followers inherit that wait, so a failover does not shorten it. Accept ends it.
//   - A clock that is ahead of wall time stays ahead, and Health reports it. Once its Timeline has that offset, every
//     wall clock is read with the offset added.
//   - Where streams move between groups, followers discount late heartbeats (Track), and leaders gradually remove a
//     difference from wall time that is within Tolerance (Slew). A new leader regains up to 200 ms at once (CatchUp).
//   - Health.WallOff reports a node whose own wall clock differs from the median by more than Tolerance. It should not
//     lead if another node can.
//
// # Persisted form, version 1
//
//	size  field
//	1     version
//	1     length of the boot id
//	n     boot id
//	8     BOOTTIME, nanoseconds
//	8     cluster time at that moment, or the last stored time if the clock was stopped; 0 = neither
//	8     remaining time in which nothing may expire by age, nanoseconds
//	1     1 if the clock was running
package clock
