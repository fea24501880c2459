package main

// works are all rows, in the order of the table.
//
//nolint:funlen // a table
func works() []work {
	const async, sync, queue = "pub-async", "pub-sync", "workq"
	return []work{
		{
			name: "async-128", title: "async publish, window 2000, 128 B", mode: async,
			flags: "--size 128 --window 2000 --light", length: 1,
		},
		{
			name: "async-1k", title: "async publish, window 2000, 1 KiB", mode: async,
			flags: "--size 1024 --window 2000 --light", length: 1,
		},
		{
			name: "async-16k", title: "async publish, window 500, 16 KiB", mode: async,
			flags: "--size 16384 --window 500 --light", length: 1,
		},
		{
			name: "sync-64", title: "64 sync publishers, 128 B", mode: sync,
			flags: "--size 128 --publishers 64", length: 0.5,
		},
		{
			name: "sync-1", title: "1 sync publisher, 128 B", mode: sync,
			flags: "--size 128", length: 0.5,
		},
		{
			name: "workq", title: "work queue: publish + consume + ack, 128 B", mode: queue,
			flags: "--size 128 --window 1000 --light", length: 1,
		},
		{
			name: "workq-1k", title: "work queue: publish + consume + ack, 1 KiB", mode: queue,
			flags: "--size 1024 --window 1000 --light", length: 1,
		},
		{
			name: "consume", title: "consume with explicit acks, 128 B", mode: modeConsume,
			flags: "--size 128 --window 2000", length: 1,
		},
		{
			name: "ids", title: "%s publishes with random Nats-Msg-Id, 256 B", mode: async,
			flags: "--size 256 --window 2000 --light --random-ids", msgs: 100_000,
		},
		{
			name: "subjects", title: "%s publishes, a random subject each, 256 B", mode: async,
			flags: "--size 256 --window 2000 --light --random-subjects", msgs: 100_000,
		},
		{
			name: "workers", title: "32 workers, one job at a time, double ack", mode: "fetch",
			flags: "--size 128 --window 2000 --work-queue --consumers 32 --batch 1 --double-ack", msgs: 10_000,
		},
		{
			name: "stuck", title: "acks out of order behind one stuck job", mode: modeConsume,
			flags: "--size 128 --window 2000 --work-queue --stuck --max-pending 1000 --ack-wait 24h", msgs: 50_000,
		},
		{
			name: "latency", title: "publish to delivery at 1,000/s, median", mode: queue,
			flags: "--size 128 --window 1000 --light --rate 1000", length: 0.5, latency: true,
		},
		{
			name: "follower", title: "work queue, 128 B, clients on a follower", mode: queue,
			flags: "--size 128 --window 1000 --light --to-follower", length: 0.5, clustered: true,
		},
		{
			name: "ids-1m", title: "%s publishes with random Nats-Msg-Id, 256 B", mode: async,
			flags: "--size 256 --window 2000 --light --random-ids", msgs: 1_000_000, clustered: true, noDefault: true,
		},
		{
			name: "tls-async", title: "async publish, 1 KiB, TLS between nodes", mode: async,
			flags: "--size 1024 --window 2000 --light", length: 1, clustered: true, noDefault: true, secure: true,
		},
		{
			name: "tls-workq", title: "work queue, 128 B, TLS between nodes", mode: queue,
			flags: "--size 128 --window 1000 --light", length: 0.5, clustered: true, noDefault: true, secure: true,
		},
	}
}
