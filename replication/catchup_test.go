package replication

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestOnlyNonVotersWaitForCommittedEntries(t *testing.T) {
	for name, tt := range map[string]struct {
		voter  bool
		commit uint64
		want   time.Duration
	}{
		"a non-voter that replays the log": {commit: 2, want: time.Second},
		"a non-voter that is up to date":   {commit: 0},
		"a voter":                          {voter: true, commit: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := catchUp{limit: time.Second, stopped: t.Context()}
			c.waitApplied = func(ctx context.Context, index uint64) error {
				if index != 1 {
					t.Errorf("%s waits for entry %d, want the command at 1", name, index)
				}
				<-ctx.Done()
				return ctx.Err()
			}
			c.voter.Store(tt.voter)
			start := time.Now()
			c.beforeStoring([]*raft.Log{{Index: 1, Type: raft.LogCommand}, {Index: 2, Type: raft.LogNoop}}, 0)
			c.beforeStoring([]*raft.Log{{Index: 3, Type: raft.LogCommand}}, tt.commit)
			if took := time.Since(start); took != tt.want {
				t.Errorf("%s waited for %v, want %v", name, took, tt.want)
			}
		})
	}
}
