// Command plain-nats runs a durable job queue with core NATS calls only; it uses no JetStream library.
//
// The producer sends each job with Request and reads the PubAck, once at each ack level. Two workers share the jobs
// through QueueSubscribe, and acknowledge each one by replying to it. The program connects to NATS_URL, or else to
// nats://127.0.0.1:4222.
package main
