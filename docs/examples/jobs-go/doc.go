// Command jobs-go creates a job queue, publishes jobs of several kinds, and works until the queue is empty.
//
// worker.go is the part to copy into a service. The program connects to NATS_URL, or else to nats://127.0.0.1:4222.
package main
