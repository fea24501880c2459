// Package consumer runs the consumers of a led group: it drives the state machines of package deliver, writes their
// changes into envelopes, sends their messages and answers the CONSUMER API. A Scheduler serves a group and a Set
// holds the consumers of one stream. Everything runs on the engine's goroutine.
//
// A consumer whose receivers have no room (package pace) leaves the ready list and returns to its front when there may
// be some.
//
// On a job queue the scheduler of package jobs decides what is delivered, and deliver keeps only the pull requests.
// The scheduler follows the planned state: deliveries, acks and lease expiries are operations of the planner, whose
// effects leave the node once they are applied.
package consumer
