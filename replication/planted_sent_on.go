//go:build planted_sentisstored

package replication

import "github.com/hashicorp/raft"

// plantSentIsStored is an injected bug: entries count as stored when they are sent, before the fsync.
func plantSentIsStored(s *logStore, logs []*raft.Log) {
	for _, l := range logs {
		s.tip.Store(l.Index)
		s.report(l.Extensions)
	}
}
