// Package admin serves the HTTP listener for operators and monitoring systems.
//
//	GET  /                        the web console, with its files and API under /console/; see package console
//	GET  /healthz                 200 if this node has no fault, else 503 and the reasons; status shows
//	                              whether the node continues ("degraded": a local replica is corrupt) or not;
//	                              notes are warnings (clocks that are wrong or not trusted yet,
//	                              initial voters with different numbers of groups)
//	GET  /readyz                  200 if this node serves, else 503 and the reasons
//	GET  /caught-up               like /readyz, but after its first 200 the failures of other nodes do not count
//	GET  /ok-to-stop?node=ID      200 if every group keeps a majority without the node, else 503 and the reasons
//	GET  /availability            which nodes reply, how many more may fail, where the groups live: Availability
//	GET  /raft                    replication.Status of every replica on this node, the metadata group first
//	GET  /members                 the nodes that registry, gossip and groups know: MemberStatus
//	GET  /metrics                 Prometheus: this node, and the streams and consumers that it leads
//	GET  /jsz, /varz              as on the monitoring port of nats-server; /jsz covers the whole cluster
//	GET  /debug/pprof/            Go profiles
//	POST /transfer?group=N&to=ID  transfers leadership, by default to the best node; 421 if another node leads it,
//	                              unless both have the same admin address or use TLS: then the request is forwarded
//	GET  /groups                  the wanted number of stream groups, and those that are open
//	POST /groups?count=N          sets that number
//	POST /move?stream=S&to=N      begins a move of streams (stream repeats; optional account), or with from=N of as many
//	                              as one move takes: record.MoveRow, or null if nothing is left to move
//	GET  /move?id=…               progress or outcome of that move, by the fields of its row: record.MoveStatus
//	GET  /moves                   the moves in progress: []record.MoveStatus
//	POST /restore-queue           one step of "holdfast queue restore", a move.RestoreStep in gob: move.RestoreReply
//	POST /restore-queue/erasures  what was erased in a queue: QueueErasures
//	POST /accept-clock            confirms to all leaders that the wall clocks are correct: []AcceptedClock
//	POST /accept-clock/backwards  the same, also for clocks that are ahead of them: []AcceptedClock
//	POST /backup                  the archive; with ?confirm it counts as complete only after POST /backup/stored
//	POST /verify?group=N&rate=B   compares the replicas of a group, by default of all; each line is a verify.Report
//	POST /remove?node=ID          marks a node for removal; returns when that is committed
//	POST /recover?group=N&survivor=ID
//	                              makes a node the only voter of a group that has lost its majority: recovery.Recovered
//	POST /drop-group?group=N      lists the streams of a group without a survivor; with confirm=true it drops them
//	POST /leave                   this node leaves; returns once it is in no group, and the process then exits
//
// Replies are JSON, and errors a Problem. Off loopback AdminTokenFile is required. With that file every request needs
// its bearer token, except that the three probes give their status without it. Without the file the Host header
// must be loopback. A request that a browser sends for another site is rejected.
//
// The token in AdminReadOnlyTokenFile reaches the GET routes except /hash and /debug/pprof/, and gets 403 elsewhere. A new
// route is closed to it unless it is added with router.handleRead.
package admin
