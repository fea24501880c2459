// Package discovery finds the other nodes of a cluster by gossip (Serf over memberlist). It only reports member lists,
// and the caller acts on them. It imports no other package of Holdfast.
//
// # The path of a join
//
//  1. Start (discovery.go) binds the sockets and starts Serf.
//  2. joinSeeds (join.go) resolves the seeds, which are the addresses in Config.Join, and contacts them until one
//     admits this node.
//  3. On both sides memberlist asks the gate (gate.go), which checks the cluster ID and looks for a duplicate node ID.
//  4. Serf's events pass through a queue to maintainMembers, which builds the member list (member.go) and sends it on
//     Changes.
//
// Gossip changes no Raft group. node/cluster takes the peers' addresses from the list, and
// replication/membership describes how a listed node becomes a voter.
//
// # Terms
//
//   - A merge is memberlist's exchange of two complete member lists during a join.
//   - A foreign node belongs to another cluster, or is not a Holdfast node.
//   - A dispute is a second address that gossip gives for a known node ID. It becomes a Conflict if both addresses reply.
//   - A twin is another live node with this node's ID.
//
// # Contract
//
//   - A Discovery runs from Start until Shutdown or the end of Start's context. Its channel and sockets are then closed
//     and it logs nothing more. Shutdown waits for this package's goroutines; memberlist's end shortly afterwards.
//   - Changes delivers complete lists, which are sorted by node ID, include this node and belong to the receiver. A
//     slow receiver misses intermediate lists, but never the latest.
//   - An unreachable seed is normal, and is listed by Unreached. While no other live member is known, or
//     Config.Incomplete returns true, seeds are resolved and retried with growing pauses.
//   - A member's Since is when this node saw its current status begin. It changes even if the member failed and
//     returned between two lists, which identifies a flapping node.
//   - Serf sends events while it holds its member lock, so they are read into an unbounded queue. The list is also
//     rebuilt from Serf's state at least every 10 s, in case an event is lost.
//
// # Admission
//
// The members of a cluster share the gossip key, if any, and the cluster ID. A node without a cluster ID belongs to the
// cluster of the live members that it knows, so it can join one cluster but cannot bridge two. A live node with another
// cluster ID, or without Holdfast's tags, is rejected. The joining side gets the reason as an error, and both sides
// list it in Conflicts.
//
// If two live nodes have one node ID, gossip keeps the first address. A joining node that finds its ID at another
// address probes that address. If a node with this ID replies, the newcomer does not merge (ErrNodeIDInUse), lists only
// itself, and reports it through Twin. The others reject it too, and both sides list it in Conflicts while both nodes
// reply. If nothing replies, the address is from the node's previous run. It merges, and the others admit it once the
// old address has been dead for DeadNodeReclaimTime.
//
// # Tags
//
// memberlist limits a node's encoded tags to 512 bytes:
//
//	cid     cluster id, absent before bootstrap
//	id      node id, equal to the gossip name
//	expect  number of initial voters that the node waits for, absent if none
//	raft    Raft address, host:port
//	route   address of the hub's routes, host:port
//	admin   address of the admin listener, host:port
//	client  address for NATS clients, host:port
//	ver     version of the program
//	inc     incarnation of the node's data directory, for the first configuration
//	drain   "1" while the node is draining, else absent
//	feat    highest feature level that the node supports, absent if unknown
//	level   feature level of its cluster, absent if unknown
//
// Unknown tags are ignored, so that a newer node can join. Tags hold no log positions, because every update is
// broadcast.
package discovery
