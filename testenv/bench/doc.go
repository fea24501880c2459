// Command bench compares Holdfast with nats-server's JetStream on one machine, in one interleaved run, and
// prints a markdown table. `make bench-compare` runs it; testenv/bench/benchmarks.md explains it.
// `bench jobs` measures job queues instead: speed beside other job systems, memory, timing and large loads.
// `bench applications` measures the Python and Node libraries with typed objects, beside Celery, arq, BullMQ and DBOS.
// `bench workflows` measures durable workflows beside Restate and DBOS.
// `bench agents` measures Pydantic AI's agents beside the same agents on DBOS.
// `bench output` measures the delay of streamed tokens beside an ordinary stream and DBOS.
// `bench http` measures the HTTP gateway beside Restate's ingress and the Go library, and its memory with many followers.
// `bench cluster` measures replicated systems on a simulated slow disk (./slowdisk), and compares releases.
//
// # Systems
//
//	holdfast  Holdfast as it comes: every PubAck after an fsync on a majority
//	always    JetStream, sync_interval always: the same promise
//	default   JetStream as it comes: fsync every two minutes
//
// each with three nodes (streams with three replicas), or with one if --nodes says so. Every node is a process of
// its own on loopback, with its files in one directory tree, so that all share the same disk.
//
// # Order
//
// A round starts new systems, measures every work on each, ends them and removes their files; then the same for
// the works with TLS between nodes. Within a work the systems follow each other, in an order that
// rotates with work and round, so that what the machine does meanwhile hits them alike. Each measurement has
// a stream of its own, made before and deleted after it, and begins when the servers have come to rest. A
// system is warmed up once after it started.
//
// # One measurement
//
// The load comes from cmd/jsbench, in a process of its own. A work in work_table.go has
// either a number of messages or a share of --duration, and --scale multiplies both. For a timed work that
// consumes, the stream is filled before, with so many messages as last about
// that long, or as can be filled in within three times that. jsbench verifies that nothing is lost; a run in
// which something is missing or refused has no numbers here, is listed below the table, makes the exit status
// 1, and its system is started afresh.
//
// # Numbers
//
// A value is the median over the rounds, with minimum and maximum. A ratio is the median, minimum and maximum
// of the ratios within each round. CPU is user and system time of all server processes of the system.
//
// # Other benchmarks
//
// `bench failover` measures how long publishers and workers pause during leadership transfers, rolling restarts,
// leader kills and disk stalls. `bench noisy` measures how operations on a large stream delay a publisher on another.
// `bench routine` checks that running jobs survive deploys, kills, restarts and disk stalls.
// `bench scale` measures memory, disk use and outages with many queues or messages.
// `bench steady` measures the delay and the cost of jobs that arrive at a steady rate.
// `bench verify` measures that delay while the cluster verifies a large stream.
// `bench growth` measures how much of its rate each work keeps at ten times its size.
// `bench scale-out` reports the measurements in testenv/hosts.
// The methods are in testenv/bench/benchmarks.md.
package main
