// Command jsbench loads any JetStream API with the stock nats.go client, and reports throughput and latency. The same binary
// measures nats-server's JetStream and Holdfast, so that the two can be compared.
//
//	jsbench pub-async --url nats://127.0.0.1:4222 --replicas 3 --msgs 500000 --window 2000 --pids 11,12,13
//
// # Modes
//
//	pub-sync   every publisher waits for each PubAck; latency is publish to PubAck
//	pub-async  up to --window publishes of each publisher wait for their PubAck; same latency
//	consume    a filled stream is consumed by a pull consumer with explicit acks; latency is that of a
//	           double ack (--double-ack), else there is none
//	fetch      the same with one Fetch of --batch messages after the other; latency is that of a full Fetch
//	workq      a work-queue stream is published to (as pub-async) and consumed (as consume) at the same
//	           time; latency is publish to delivery
//
// --rate publishes on a fixed schedule, to measure latency below saturation. --stuck acks in random order within
// groups of 100 deliveries, and leaves each client's first message unacknowledged until the end. --pause makes
// synchronous publishers independent of each other: each waits for a random time before every publish.
//
// # Validation
//
// Every message starts with 16 bytes that identify it, big-endian: run u32, number u32, and the time of publishing u64 in
// nanoseconds since the run began. A run is valid only if no message is missing. It fails with exit status 1, even if it
// printed results, when a stream holds fewer messages than it acknowledged, an acknowledged message was not delivered, or a
// queue is not empty at the end. Publishes that were rejected or timed out also fail it, unless --tolerate-errors is given.
// Redeliveries are only counted.
//
// Rates count acknowledged messages (publish modes) or distinct deliveries. The clock stops with the last of
// them; CPU is counted until every ack was processed ("drain"), because that work belongs to the messages.
//
// # Output
//
// Each run prints a line in the format of Go benchmarks, which benchstat reads, or with --json one object. server-cpu-s/1M
// is the user and system time of all --pids, from /proc/PID/stat, per million messages. On a noisy machine it is the
// steadiest of these figures.
package main
