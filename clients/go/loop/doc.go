// Package loop is the worker's loop, without any knowledge of what a job means. The Go library runs its typed tasks and
// workflows on it, and the package ingress/worker runs functions on raw payloads. It is not part of the library's promised
// API, and may change in any release.
//
// A [Worker] serves one consumer. It pulls jobs for its free slots, leases ahead of quick handlers, renews the leases,
// coalesces the replies and repeats them until they are answered, abandons handlers that do not stop, and shuts down. Its
// [Owner] describes the consumer, and turns each [Delivery] into a [Job]. A Job holds a [Lease], through which it gets its
// handler's context and sends its outcome.
//
//	worker.go      the life of a worker, and its slots
//	pull.go        asking for jobs; budget.go bounds the bytes of a pull
//	delivery.go    reading the messages that answer a pull
//	ahead.go       leasing more jobs than there are slots
//	lease.go       a job's context and replies; renew.go keeps the lease, and abandon.go ends it for a hung handler
//	replies.go     sending replies
//	output.go      the lines that a job emits or logs, which its replies carry; buffer.go holds them
//	health.go      readiness and liveness
package loop
