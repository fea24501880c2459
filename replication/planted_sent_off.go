//go:build !planted_sentisstored

package replication

import "github.com/hashicorp/raft"

func plantSentIsStored(*logStore, []*raft.Log) {}
