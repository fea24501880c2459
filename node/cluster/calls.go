package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// Kinds of calls between nodes.
const (
	// CallIdentity returns the node's incarnation. Initial voters without gossip need it to bootstrap. See also
	// ReleaseProbe.
	CallIdentity = replication.FirstFreeKind + iota
	// CallMember asks the metadata leader whether a replica is in any group.
	CallMember
	// CallCluster returns the node's cluster ID, or nothing if it has none.
	CallCluster
	// CallBegun asks whether the node holds the first configuration of a cluster.
	CallBegun
	// CallMoved sends a node the Raft address of a caller that has no leader.
	CallMoved
	// CallAcceptClock confirms to a group's leader that the wall clocks are right.
	CallAcceptClock
	// CallGivenUp notifies a node that the caller's recovery has evicted its replica.
	CallGivenUp
	// CallGroups returns the node's setting of --groups.
	CallGroups
	// CallReport returns the groups that the node leads, and whether it is stopping.
	CallReport
	// CallPending asks the metadata leader which change of voters the caller should wait for.
	CallPending
	// CallTransfer asks the leader of a group to transfer it.
	CallTransfer

	// CallClaim asks a group's new leader whether it serves yet; see ingress.Server.Claim.
	CallClaim = replication.FirstFreeKind + 32
	// CallWorkers asks a node for the next page of its workers; the payload is a round number. See
	// ingress.Server.Workers.
	CallWorkers = replication.FirstFreeKind + 33
	// CallWake passes a page of workers to a group's new leader. See ingress.Server.WakeWorkers.
	CallWake = replication.FirstFreeKind + 34
	// CallGets passes a page of held direct gets to a group's new leader. See ingress.Server.ServeGets.
	CallGets = replication.FirstFreeKind + 35
	// CallReceived asks a node how many messages its ended subscriptions received. See ingress.Server.CountReceived.
	CallReceived = replication.FirstFreeKind + 36
	// CallHandover carries a page of a planned transfer; see ingress.Successors.
	CallHandover = replication.FirstFreeKind + 39
	// CallServing asks a node whether it leads a group and has subscribed to its subjects. The reply is "true" or
	// "false".
	CallServing = replication.FirstFreeKind + 40
	// CallAPIStats asks a node how many API requests of an account it has replied to. The payload is the account's name.
	CallAPIStats = replication.FirstFreeKind + 44
	// CallSendCommit asks a group's leader to append a barrier, which carries its commit index to the followers.
	CallSendCommit = replication.FirstFreeKind + 45
	// CallClusterInfo asks the leader of a group how it sees the replicas.
	CallClusterInfo = replication.FirstFreeKind + 46
	// CallOrigin asks a node which of its clients has sent a request. See package origins.
	CallOrigin = replication.FirstFreeKind + 47
	// CallOriginSearch is CallOrigin for a request that no node has noted. The node searches its connections.
	CallOriginSearch = replication.FirstFreeKind + 48
	// CallBacklog asks a node for the backlog of its clients. The reply is a hub.Backlog.
	CallBacklog = replication.FirstFreeKind + 60
	// CallPauseClient carries a hub.ClientPause. The reply is empty.
	CallPauseClient = replication.FirstFreeKind + 61
	// CallAttached asks a node whether its uplinks are up. The reply is "true" or "false".
	CallAttached = replication.FirstFreeKind + 70
	// CallRoutes asks a node to which nodes it has a route. The reply is a JSON list of their IDs.
	CallRoutes = replication.FirstFreeKind + 71
	// CallStreams asks the leader of a group for a page of its streams. See monitor.Source.Serve.
	CallStreams = replication.FirstFreeKind + 80
	// CallBarrier asks a group's leader to reply once it has applied every entry that it has proposed so far.
	CallBarrier = replication.FirstFreeKind + 90
	// CallPhase carries the caller's phase. The reply is the receiver's phase.
	CallPhase = replication.FirstFreeKind + 104
	// CallLeads carries the groups that the caller leads. The reply is whether the receiver is low on disk space.
	CallLeads = replication.FirstFreeKind + 120
	// CallQuery asks a group's leader about its streams. See ingress.Server.ServeQuery.
	CallQuery = replication.FirstFreeKind + 121
	// CallDiskSpeed asks a node how fast its disk is. The reply is a slowdisk.Reading.
	CallDiskSpeed = replication.FirstFreeKind + 133
	// CallRewindClock is CallAcceptClock for a clock that is ahead. See Clocks.Rewind.
	CallRewindClock = replication.FirstFreeKind + 177
	// CallVerify is one step of a comparison of replicas. See package verify.
	CallVerify = replication.FirstFreeKind + 195
)

// LacksCall reports whether a call reached its node, and the node rejected it because it is starting or overloaded.
// A rejected connection does not count: another node may have taken over the address.
func LacksCall(err error) bool {
	return errors.Is(err, transport.ErrRefused) && !errors.Is(err, transport.ErrUnreachable)
}

// CallTimeout bounds the wait for one peer.
const CallTimeout = time.Second

// Ask makes a call that concerns no particular group, and waits at most CallTimeout.
func (v *View) Ask(ctx context.Context, id string, kind uint8, payload []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	return v.Host.Transport().Call(ctx, id, replication.Metadata, kind, payload)
}
