package node

import (
	"errors"
	"io"
	"net"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/secret"
	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// secureRaft adds authentication and the recording of rejections to the Raft transport's configuration.
func (n *Node) secureRaft(c transport.Config) transport.Config {
	c.Secure = n.security.raft.Secure
	c.Rejected = func(addr net.Addr, err error) {
		if _, recorded := errors.AsType[*secret.RejectedError](err); recorded || secret.Disconnected(err) {
			return
		}
		n.rejections.Record(secret.Raft, raftReason(err), addr.String(), err)
	}
	return c
}

func raftReason(err error) secret.Reason {
	switch {
	case errors.Is(err, transport.ErrOtherCluster):
		return secret.OtherCluster
	case errors.Is(err, transport.ErrWrongNode):
		return secret.WrongNode
	case errors.Is(err, transport.ErrTooManyConnections):
		return secret.Overloaded
	}
	return secret.Classify(err)
}

// secureGossip does the same for gossip.
func (n *Node) secureGossip(c discovery.Config) discovery.Config {
	if n.keyring != nil {
		keys := n.keyring.GossipKeys()
		c.SecretKey, c.AcceptKeys = keys[0], keys[1:]
	}
	c.Secure = n.security.gossip.Secure
	c.Rejected = func(addr string, err error) {
		if reason, ok := gossipReason(err); ok {
			n.rejections.Record(secret.Gossip, reason, addr, err)
		}
	}
	return c
}

// gossipReason classifies an error of which memberlist passed on only the text. It returns false for a
// connection that only ended, or that the guard has recorded.
func gossipReason(err error) (secret.Reason, bool) {
	has := func(s string) bool { return strings.Contains(err.Error(), s) }
	switch {
	case errors.Is(err, discovery.ErrOtherCluster):
		return secret.OtherCluster, true
	case has((&secret.RejectedError{Reason: secret.NoSecret}).Error()),
		has(": " + io.EOF.Error()), has("connection reset"), has(net.ErrClosed.Error()):
		return "", false
	case has("no installed keys could decrypt"):
		return secret.WrongSecret, true
	}
	return secret.Classify(err), true
}

// secretMismatch describes a recent failure to connect to a node with another secret, or returns "".
func (n *Node) secretMismatch() string {
	if text := n.security.gossip.Mismatch(); text != "" {
		return text
	}
	return n.security.raft.Mismatch()
}
