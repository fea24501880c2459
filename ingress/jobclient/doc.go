// Package jobclient reads job queues through the JetStream API, for the command line and the console. It sends JOB
// requests, scans a stream in either direction, decodes dead letters, steps and timelines, and pairs a queue with its
// dead-letter and history streams.
//
// The caller supplies a Transport, so the package depends on neither nats.go nor the node. An error that the server
// replied with is, or wraps, a *jsapi.Error.
package jobclient
