package node

import (
	"context"

	"github.com/holdfast-mq/holdfast/node/admin"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/verify"
)

// The bodies of the admin listener's replies.
type (
	// Problem is the body of every rejected admin request.
	Problem = admin.Problem
	// Health is the body of /healthz and /readyz.
	Health = admin.Health
	// Transferred is the body of a successful /transfer.
	Transferred = admin.Transferred
	// ReplicaHash is a digest of the state of one replica: an element of /hash.
	ReplicaHash = admin.ReplicaHash
	// MemberStatus describes one node of the cluster: an element of /members.
	MemberStatus = cluster.MemberStatus
	// Availability is the body of /availability: which nodes reply now, and how many more may fail.
	Availability = cluster.Availability
	// Reachability is the state of one node, as seen from the node that was asked.
	Reachability = cluster.Reachability
	// GroupAvailability compares a group's healthy voters with the majority that it needs.
	GroupAvailability = cluster.GroupAvailability
	// GroupPlacement describes where a group lives, and how that is changing.
	GroupPlacement = cluster.GroupPlacement
	// CopyProgress describes a replica that is being copied to a node.
	CopyProgress = cluster.CopyProgress
	// StopCheck is the body of /ok-to-stop.
	StopCheck = cluster.StopCheck
	// AcceptedClock is the effect of /accept-clock on one group.
	AcceptedClock = cluster.AcceptedClock
	// Verification is the progress or the result of the comparison of one group's replicas: a line of /verify.
	Verification = verify.Report
	// ReplicaVerification is the part of a Verification about one replica.
	ReplicaVerification = verify.ReplicaReport
)

// Availability asks every node for its state, which takes up to a second.
func (n *Node) Availability(ctx context.Context) Availability { return n.surveyor.Availability(ctx) }
