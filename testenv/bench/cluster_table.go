package main

import "time"

// slowSync is the time that the simulated disk adds to every fsync.
const slowSync = 2 * time.Millisecond

// A clusterRow is a workload of the cluster benchmark: publishes by jsbench, or jobs.
type clusterRow struct {
	name, title string
	latency     bool // the figure is the median latency in milliseconds, and not a rate

	mode, flags string // of jsbench

	work jobWork
	jobs int // for each second of --duration, so that a backlog lasts about that long
}

func publishRows() []clusterRow {
	const sync = "pub-sync"
	return []clusterRow{
		{name: "one", title: "One publisher, median ms", latency: true, mode: sync},
		{name: "pausing", title: "64 publishers that pause for 0 to 60 ms, median ms", latency: true, mode: sync, flags: "--publishers 64 --pause 60ms"},
		{name: "sync-8", title: "8 publishers without pauses, per second", mode: sync, flags: "--publishers 8"},
		{name: "sync-64", title: "64 publishers without pauses, per second", mode: sync, flags: "--publishers 64"},
		{name: "async", title: "One publisher with a window of 500, per second", mode: "pub-async", flags: "--window 500 --light"},
	}
}

func clusterJobRows() []clusterRow {
	const unlimited = maxMsgs / 10
	return []clusterRow{
		{name: "clients", title: "Enqueue from 64 clients, per second", work: jobWork{op: opEnqueue, separate: true}, jobs: unlimited},
		{name: "serial", title: "Enqueue serially, per second", work: jobWork{op: opEnqueue, parallel: 1}, jobs: unlimited},
		{name: "workers", title: "Run jobs on 32 workers of one slot, per second", work: jobWork{op: opRun, parallel: 1, workers: 32}, jobs: 2500},
		{name: "backlog", title: "Run a backlog with 100 handlers, per second", work: jobWork{op: opRun}, jobs: 10_000},
		{name: "workflows", title: "Run three-step workflows on 32 workers of one slot, per second", work: jobWork{op: opRun, parallel: 1, workers: 32, steps: 3}, jobs: 700},
	}
}

// A condition is the disks, the network and the messages with which some rows are measured.
type condition struct {
	name, title string
	rows        []clusterRow
	peers       []kind // the systems beside Holdfast and the baseline

	sync         time.Duration // is added to every fsync
	followerSync time.Duration // replaces sync on one follower
	roundTrip    time.Duration // between the nodes
	flags        string        // of jsbench
}

func conditions() []condition {
	all := publishRows()
	few := []clusterRow{all[0], all[1], all[3], all[4]}
	return []condition{
		{name: "slow", title: "Slow disk", rows: all, peers: []kind{streamAlways}, sync: slowSync},
		{name: "jobs", title: "Jobs", rows: clusterJobRows(), peers: []kind{river, graphile}, sync: slowSync},
		{name: "leader", title: "Ack level `leader`", rows: few, sync: slowSync, flags: "--header Holdfast-Ack:leader"},
		{name: "none", title: "Ack level `none`", rows: few, sync: slowSync, flags: "--header Holdfast-Ack:none"},
		{name: "fast", title: "Fast disk", rows: few},
		{name: "16k", title: "16 KiB messages", rows: few, sync: slowSync, flags: "--size 16384"},
		{name: "2ms", title: "2 ms between nodes", rows: few, sync: slowSync, roundTrip: 2 * time.Millisecond},
		{name: "20ms", title: "20 ms between nodes", rows: few, sync: slowSync, roundTrip: 20 * time.Millisecond},
		{name: "follower", title: "One follower with fsync + 20 ms", rows: few, sync: slowSync, followerSync: 20 * time.Millisecond},
	}
}
