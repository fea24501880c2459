// Package leader holds the state that the parts of an engine share: the term, the planner and the timers of a group,
// and the configuration of each stream. All of it belongs to the engine's goroutine unless a comment says otherwise.
package leader
