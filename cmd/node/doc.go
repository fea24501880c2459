// Package node is the composition root: it holds the whole configuration and
// builds a node from the packages below it. cmd/holdfast and the test harness
// start exactly this.
//
// # Start and stop
//
// A node is built from the bottom up: replicas of the groups, the hub, the NATS
// side, gossip, the admin listener. To stop, it passes on its vote and its
// leaderships, then stops Raft, gossip, the NATS side, the hub and the admin
// listener (see stop.go). Node.Reload reads the credential files again.
//
// # Configuration
//
// Config is all of it; the command line, the environment and files only fill it
// in. Validate names everything that is wrong at once, each as a ConfigError: the
// setting, the problem, the cure. The preflight, which Start shares with Check, also
// reads the files that the settings name and compares the settings with the data
// directory; it writes nothing. A start then waits until every address can be listened
// on and claims the data directory (an flock on the file LOCK, which holds the process
// id); both may still be held by a predecessor that was just killed, so it tries for
// five seconds.
//
// # Admin listener
//
//	GET  /                        the web console, with its files and API under /console/; see internal/console
//	GET  /healthz                 200 if nothing here is broken, else 503 and the reasons; status says
//	                              whether the node goes on ("degraded": a group is damaged here) or not;
//	                              notes say what breaks nothing (clocks that are off or not believed yet,
//	                              founders with different numbers of groups)
//	GET  /readyz                  200 if this node serves, else 503 and the reasons
//	GET  /ok-to-stop?node=ID      200 if every group keeps a majority without the node, else 503 and the reasons
//	GET  /availability            which nodes reply, and how many more may fail: Availability
//	GET  /raft                    replication.Status of every group, the metadata group first
//	GET  /members                 the nodes that registry, gossip and groups know: MemberStatus
//	GET  /metrics                 Prometheus: this node, and the streams and consumers that it leads
//	GET  /jsz, /varz              as on the monitoring port of nats-server; /jsz covers the whole cluster
//	GET  /debug/pprof/            Go profiles
//	POST /transfer?group=N&to=ID  hands a group over, to the best node without to; 421 if another node leads it,
//	                              unless both have the same admin address: then the request is forwarded
//	POST /accept-clock            tells the leaders of all groups that the wall clocks are right: []AcceptedClock
//	POST /remove?node=ID          the node is to leave; returns when that is decided
//	POST /leave                   this node leaves; returns when it is out, and Left tells the process to stop
//
// A node that is one too many ends by itself, with a ConfigError at Node.Failed: the second of two live ones with
// one id, one that was removed, one that cannot do the cluster's feature level.
//
// Answers are JSON, refusals a Problem. Off loopback AdminTokenFile is required. With that file every request needs
// its bearer token, except that /healthz and /readyz give their status without it. Without the file the Host header
// must be loopback. A request that a browser sends for another site is refused.
package node
