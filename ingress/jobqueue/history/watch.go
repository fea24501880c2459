package history

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
)

const (
	// maxHeadroom bounds the free space that histories leave for jobs.
	maxHeadroom = 512 << 20
	// maxKept is how many bytes of records all histories on a disk keep however full it is, so that the newest IDs and
	// outcomes outlast a drain. Under a quota it is at most one part in quotaShare.
	maxKept    = 32 << 20
	quotaShare = 16

	// lowSpare is the free space below which records are abridged. A busy history writes that much between two
	// compactions.
	lowSpare = 64 << 20

	watchEvery = 500 * time.Millisecond
	// A disk shows removed records as free only after a compaction, or after a backup has ended. Evicting by the free
	// space at every check would remove too much. The Watcher therefore computes a target size for the streams only
	// once per round, which is shorter while jobs have no space.
	round, lowRound = 30 * time.Second, 5 * time.Second
	// maxStreams bounds the histories of one Request.
	maxStreams = 128
)

// Watcher finds the histories that take space which jobs need, on this node's disk or under a quota, and asks their
// leaders to shrink them. The rule is that histories leave as much space free as they take, up to maxHeadroom.
//
// An eviction removes records from every replica. A disk therefore causes one at once only in the groups that its node
// leads, or whose majority is low on disk space. Other groups wait for the shortage to become due, and then evict only
// if that can free enough space.
type Watcher struct {
	Log    *zap.Logger
	Ledger *quota.Ledger
	// DiskSpare is ports.Config.DiskSpare.
	DiskSpare func() int64
	// Local passes a request to a group if this node leads it, and reports whether it does.
	Local func(group uint32, r *Request) bool
	// Remote is ports.Config.AskLeader.
	Remote func(ctx context.Context, group uint32, query []byte) ([]byte, error)

	roundStart time.Time
	roundSize  int64 // the target size of all streams on the disk in this round, in bytes
	shortage   shortage
	crowded    atomic.Bool // the shortage is open
}

// DiskCrowded reports whether this node's disk has too little space for the histories. Any goroutine may call it.
func (w *Watcher) DiskCrowded() bool { return w.crowded.Load() }

// Run watches until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		w.checkDisk(ctx)
		w.crowded.Store(w.shortage.isOpen())
		for _, s := range w.Ledger.Crowded() { // every node sees the quotas, so each acts only as a leader
			groups, requests := planShrink(s.Histories, excessBytes(s.Histories, s.Free), keptUnder(s.Limit))
			if len(groups) > 0 {
				w.Local(groups[0], requests[groups[0]])
			}
		}
	}
}

// checkDisk asks the leader with the oldest records to evict some if this node's disk is short of space. If it is very
// short, it also asks all leaders to abridge new records.
func (w *Watcher) checkDisk(ctx context.Context) {
	spare := w.DiskSpare()
	if spare >= maxHeadroom {
		w.shortage.relieve()
		return
	}
	stored, histories := w.Ledger.Stored()
	low := spare < min(2*totalBytes(histories), lowSpare)
	remove := excessBytes(histories, spare)
	if len(histories) == 0 || (!low && remove <= 0) {
		w.shortage.relieve()
		return
	}
	w.extendShortage(spare, stored)
	canFreeEnough := max(totalBytes(histories)-maxKept, 0) >= -spare
	early := !w.shortage.due || !canFreeEnough
	age := time.Since(w.roundStart)
	urgentRoundIsDue := spare < 0 && age >= lowRound
	if remove > 0 && (age >= round || urgentRoundIsDue) {
		w.roundStart, w.roundSize = time.Now(), stored-remove
	}
	// Within a round, every byte stored above the target size evicts a byte of records, and finished jobs reduce the
	// excess.
	groups, requests := planShrink(histories, min(remove, stored-w.roundSize), maxKept)
	for _, group := range groups {
		r := requests[group]
		r.Disk, r.Low, r.Early = true, low, early
		if w.sendRequest(ctx, group, r) {
			break
		}
	}
	told := make(map[uint32]bool)
	for _, h := range histories {
		if low && !told[h.Group] {
			told[h.Group] = true
			w.sendRequest(ctx, h.Group, &Request{Low: true, Early: early})
		}
	}
}

func (w *Watcher) extendShortage(spare, stored int64) {
	wasDue := w.shortage.due
	if w.shortage.extend(spare, stored) {
		w.Log.Warn("disk space is running out; unless space is freed, job histories lose their oldest records on every node",
			zap.Duration("wait_unless_leader", replicaWait))
	}
	if w.shortage.due && !wasDue {
		w.roundStart = time.Time{} // the first eviction needs a whole round to show on the disk
	}
}

// sendRequest sends a request to the leader of a group, and reports whether that accepted it. This node accepts
// all its own requests, also the early ones.
func (w *Watcher) sendRequest(ctx context.Context, group uint32, r *Request) bool {
	if taken := w.Local(group, r); taken {
		return taken
	}
	ctx, cancel := context.WithTimeout(ctx, watchEvery)
	defer cancel()
	_, err := w.Remote(ctx, group, r.encode())
	return err == nil
}

// keptUnder returns how many bytes of records a quota always allows.
func keptUnder(limit int64) int64 { return min(maxKept, limit/quotaShare) }

// excessBytes returns how many bytes of records must be removed to satisfy the Watcher's rule. It may be negative.
func excessBytes(histories []quota.History, free int64) int64 {
	return min((totalBytes(histories)-free)/2, maxHeadroom-free)
}

func totalBytes(histories []quota.History) (bytes int64) {
	for _, h := range histories {
		bytes += h.Bytes
	}
	return bytes
}

// planShrink returns the groups that can remove records, ordered by their oldest record, and for each a request to
// remove the given bytes. The histories together keep at least kept bytes. It reorders histories.
func planShrink(histories []quota.History, remove, kept int64) (groups []uint32, requests map[uint32]*Request) {
	if remove <= 0 {
		return nil, nil
	}
	each := fairShare(histories, kept)
	slices.SortFunc(histories, func(a, b quota.History) int {
		return cmp.Or(cmp.Compare(a.Oldest, b.Oldest), cmp.Compare(a.ID, b.ID))
	})
	requests = make(map[uint32]*Request)
	for _, h := range histories {
		if h.Bytes <= each {
			continue
		}
		r := requests[h.Group]
		if r == nil {
			r = &Request{Keep: each, Size: -remove}
			groups = append(groups, h.Group)
			requests[h.Group] = r
		}
		if len(r.Streams) < maxStreams {
			r.Streams = append(r.Streams, h.ID)
			r.Size += h.Bytes
		}
	}
	return groups, requests
}

// fairShare returns the size to which the larger histories must shrink so that all together take kept bytes. It
// reorders histories.
func fairShare(histories []quota.History, kept int64) int64 {
	slices.SortFunc(histories, func(a, b quota.History) int { return cmp.Compare(a.Bytes, b.Bytes) })
	var each int64
	for i, h := range histories {
		each = kept / int64(len(histories)-i)
		if h.Bytes > each {
			break
		}
		kept -= h.Bytes
	}
	return each
}
