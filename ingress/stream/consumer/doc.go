// Package consumer runs the consumers of a group that this node leads. It drives the state machines of package deliver,
// writes their changes into envelopes, sends their messages and serves the CONSUMER API. A Scheduler serves a group, and a
// Set holds the consumers of one stream. Everything runs on the engine's goroutine.
//
// # The path of a delivery
//
//  1. Set.Pull (request.go) passes a pull to the consumer's state machine. Set.NotifyStored (set.go) reports new messages.
//  2. Every call into the machine is followed by consumer.afterCall (consumer.go). That carries out the actions that the
//     machine returned, sets its timer, marks the consumer dirty, and queues it for a turn if it can deliver.
//  3. Scheduler.WakeReady (scheduler.go) gives each queued consumer a turn, in which its machine calls Send (send.go).
//  4. Set.Ack (request.go) passes the worker's ack to the machine.
//  5. Before an envelope is sealed, Scheduler.Gather writes the changes of the dirty consumers into it. Scheduler.Applied
//     or Scheduler.Failed then reports the outcome to their machines.
//
// A consumer whose receivers are behind (package pace) is paused. It resumes ahead of the others when they have caught up.
//
// On a job queue, package jobqueue decides what is delivered. This package knows it only through the interface Jobs.
package consumer
