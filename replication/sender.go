package replication

import (
	"fmt"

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
}

// AppendEntries implements raft.Transport. Like the transport, it may shorten args.Entries.
func (s sender) AppendEntries(
	id raft.ServerID, addr raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	entries, err := s.logs.Load(args.Entries, s.appendBytes)
	if err != nil {
		return fmt.Errorf("read the entries after %d: %w", args.PrevLogEntry, err)
	}
	args.Entries = entries
	return s.GroupTransport.AppendEntries(id, addr, args, resp)
}
