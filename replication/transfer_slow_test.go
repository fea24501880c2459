package replication

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// The old leader needs several syncs to store its successor's term, and each takes longer than Raft allows a transfer.
func TestTransferFromASlowDiskSucceedsBeforeItsSyncs(t *testing.T) {
	bubble(t, 3, func(w *world) {
		delays, delay := w.slowDisks(), 4*Local().Election
		w.found()
		w.same(w.put("before"))
		// A new cluster replaces its connections once, and a follower rejects a transfer until the next heartbeat.
		w.pause(Local().Election)
		from, to := w.leader(), w.follower()
		term := from.group().Term()
		disk := &delays[slices.Index(w.nodes, from)]
		disk.Store(int64(delay))
		began := time.Now()
		err := from.group().Transfer(w.t.Context(), to.name)
		if took := time.Since(began); err != nil || took >= delay || !term.ended.Load() {
			w.t.Errorf("the transfer returned %v after %v; the term has ended: %t", err, took, term.ended.Load())
		}
		w.eventually(fmt.Sprint(to.name, " to lead"), func() bool { return to.group().Term() != nil })
		disk.Store(0)
		w.same(w.put("after"))
	})
}
