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
// # Job queues
//
// A job queue is a stream with a scheduler. Its code is in ingress/jobqueue, whose package comment follows a job
// from its enqueue to its ack. The packages below jobqueue have one feature each, for example:
//
//   - jobs: which job runs next, with delays, retries, priorities, keys, tenants and rates
//   - journal, mailbox and batches: the saved steps, the messages and the children of workflows
//   - history and deadletter: the records of ended jobs, dead letters and redrives
//   - control: the JOB requests, such as info, list and cancel
//
// # Streams and consumers
//
// The exported packages below this one serve every stream, including job queues:
//
//   - hub, conn and link: the embedded nats-server, and the connections to it
//   - jsapi and api: the wire types, and the handlers of API requests
//   - publish: validating a message, and replying to its publisher
//   - plan: batching changes into Raft entries
//   - deliver: the state machine of a consumer
//
// Package worker is a client, which runs a function for each job.
//
// # Parts
//
// This package assembles the parts in ingress/internal and routes API requests to them. Each part imports only those
// listed before it:
//
//   - ports: the configuration and the interfaces to the hub and the replicas, exported here as aliases
//   - trail: the log of destructive actions
//   - accounts: the two connections of each account
//   - request: an API call, and holding it for a leader
//   - republish: copies of stored messages
//   - pullwatch: the workers that are connected to this node
//   - metaapi: the API of the metadata leader, and validation of stream configurations
//   - engine: the goroutine of each led group, the lifecycle of its streams, and leader changes
//
// # Tests
//
// The tests of a whole Server are in ingress/scenarios, and those of job queues are in
// ingress/jobqueue/scenarios.
package ingress
