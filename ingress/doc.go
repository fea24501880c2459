// Package ingress is the NATS side of a node. It receives publishes, API requests, pulls and acks on the client
// connection of each account, passes them to the engine of the group that owns the stream, and sends replies and
// deliveries over the account's leafnode link.
//
// # Who replies
//
// A Server runs on every node. Only the leader of a group subscribes to the subjects, acks and pulls of its streams, so
// NATS itself routes them to the leader. Every node subscribes to the other API subjects, and the stream's row in the
// directory (group 0) decides which one replies: the leader of the stream's group if the stream is live, and otherwise
// the leader of group 0 (route.go). The other nodes hold the request until they know that this leader has received it
// (hold.go). A direct get reaches the leader and the node of its client, which relays it to the next leader (relay.go).
//
// If the Layout is placed, this node may lack a group, groups come and go, and streams move between them. Reads then go to
// the leaders (groups.go), and quotas, workers and held reads follow a stream that moves (moved.go).
//
// # Folders
//
// This package assembles the parts below it and routes API requests to them. A folder imports only those listed after it:
//
//	engine           the goroutine of each led group, the lifecycle of its streams, and leader changes
//	jobqueue         the operations of a job queue on its leader; its comment follows a job from its enqueue to its record
//	stream           publishing, consumers, mirrors and expiry, for every stream
//	accounts         the two connections of each account, and the log of destructive actions
//	ports            the configuration, and the interfaces to the rest of the node
//	api              the handlers of API requests
//	plan             batching changes into Raft entries, and the interfaces to the store and the term
//	jobs             the rules of jobs and workflows, without I/O
//	jsapi            the wire formats
//	hub, conn, link  the embedded nats-server, and the connections to it
//
// The packages worker and jobclient are clients of the protocol, and import only jsapi.
//
// # Tests
//
// The tests of a whole Server are in ingress/scenarios, and those of job queues are in
// ingress/jobqueue/scenarios. Both use the harness in ingress/ingresstest.
package ingress
