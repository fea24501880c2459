package ingress

import (
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

// The types through which a node connects a Server to its hub and its replicas.
type (
	// Layout is a snapshot of the stream groups.
	Layout = ports.Layout
	// Msg is a received message.
	Msg = ports.Msg
	// Outgoing is a message to send over a Link.
	Outgoing = ports.Outgoing
	// Conn is the client connection of an account on this node.
	Conn = ports.Conn
	// Link is the leafnode connection of an account on this node.
	Link = ports.Link
	// Hub opens connections to the NATS server.
	Hub = ports.Hub
	// Account is an account of the hub.
	Account = ports.Account
	// Receivers looks up the current subscriptions of this node's hub.
	Receivers = ports.Receivers
	// Successors carries the publishes of a planned transfer to the next leader.
	Successors = ports.Successors
	// Term is one leadership term of a group on this node.
	Term = ports.Term
	// Rows reads the applied rows that describe streams and consumers.
	Rows = ports.Rows
	// Store is the applied state of one group on this node.
	Store = ports.Store
	// Meta is this node's replica of the metadata group.
	Meta = ports.Meta
	// SweepRow is an unfinished background task of a stream.
	SweepRow = leader.SweepRow
	// DueRow is a stored timer.
	DueRow = leader.DueRow
)
