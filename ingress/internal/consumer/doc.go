// Package consumer runs the consumers of a led group: it drives the state machines of package deliver, writes their
// changes into envelopes, sends their messages and answers the CONSUMER API. A Scheduler serves a group and a Set
// holds the consumers of one stream. Everything runs on the engine's goroutine.
//
// A consumer whose receivers have no room (package pace) leaves the ready list and returns to its front when there may
// be some.
//
// On a job queue, package jobqueue decides what is delivered. This package knows it only through the interface Jobs.
package consumer
