package replication

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/logstore"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// sender is the transport that Raft uses with a logstore.Lazy. It loads entries before it calls the transport, because
// reading a corrupt entry closes the transport.
type sender struct {
	*transport.GroupTransport

	logs        *logstore.Lazy
	appendBytes int
	patience    *patience
	greeted     *sync.Map // the last term, by raft.ServerID, in which greet has run
}

// AppendEntries implements raft.Transport. Like the transport, it may shorten args.Entries.
func (s sender) AppendEntries(
	id raft.ServerID, addr raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	s.greet(id, addr, args)
	entries, err := s.logs.Load(args.Entries, s.appendBytes)
	if err != nil {
		return fmt.Errorf("read the entries after %d: %w", args.PrevLogEntry, err)
	}
	args.Entries = entries
	return s.GroupTransport.AppendEntries(id, addr, args, resp)
}

// greet sends a heartbeat before a term's first entries. While a follower stores entries, it acknowledges only the
// heartbeats of a leader that it knows, so a slow first fsync would end the new leader's lease.
func (s sender) greet(id raft.ServerID, addr raft.ServerAddress, args *raft.AppendEntriesRequest) {
	if len(args.Entries) == 0 {
		return
	}
	if term, _ := s.greeted.Load(id); term == args.Term {
		return
	}
	s.greeted.Store(id, args.Term)
	heartbeat := &raft.AppendEntriesRequest{RPCHeader: args.RPCHeader, Term: args.Term}
	_ = s.GroupTransport.AppendEntries(id, addr, heartbeat, new(raft.AppendEntriesResponse)) // the append reports a failure
}

// RequestPreVote implements raft.WithPreVote.
func (s sender) RequestPreVote(
	id raft.ServerID, addr raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	return s.patience.askPreVote(func() (bool, error) {
		*resp = raft.RequestPreVoteResponse{}
		err := s.GroupTransport.RequestPreVote(id, addr, args, resp)
		return resp.Granted, err
	})
}

// RequestVote implements raft.Transport.
func (s sender) RequestVote(
	id raft.ServerID, addr raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	began := time.Now()
	err := s.GroupTransport.RequestVote(id, addr, args, resp)
	if err == nil {
		s.patience.observe(time.Since(began) / 2) // the voter has stored the term and its vote
	}
	return err
}
