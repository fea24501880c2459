// Command jobs-go creates a job queue, publishes jobs of several kinds, and works until the queue is empty.
//
// Its worker is package ingress/worker. The program connects to NATS_URL, or else to nats://127.0.0.1:4222.
package main
