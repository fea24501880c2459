// Package timeline records how a group's cluster clock differs from real time. The clock never goes back and stored times
// are never rewritten, so a timer consults the Timeline when it falls due, and waits longer if it is early.
//
//   - A gap is cluster time that has not really passed: the clock jumped forward to correct itself, or it started from
//     wall clocks that were ahead. A relative wait that began before a gap is longer by its length (Shift).
//   - The offset is how far the clock is permanently ahead of wall time. A set time (a wall time that a user has given, such
//     as that of a schedule) is due that much later in cluster time.
//     Only an operator raises it (Rewound), and it never falls.
//
// Both only delay timers. A Timeline is immutable, and a nil one is valid and has no corrections. Times are Unix
// nanoseconds of the cluster clock. The group's leader commits each Timeline before it takes effect, as JSON; see
// docs/contributing/formats.md.
package timeline
