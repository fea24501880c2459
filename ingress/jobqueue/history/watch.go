package history

import (
	"cmp"
	"context"
	"math"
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
			for group, r := range planShrink(s.Histories, excessBytes(s.Histories, s.Free), keptUnder(s.Limit)) {
				w.Local(group, r)
			}
		}
	}
}

// checkDisk asks the leaders to shrink their histories if this node's disk is short of space. If it is very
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
	for group, r := range planShrink(histories, min(remove, stored-w.roundSize), maxKept) {
		r.Disk, r.Low, r.Early = true, low, early
		w.sendRequest(ctx, group, r)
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
		w.Log.Warn("disk space is running out; unless space is freed, job histories shrink on every node",
			zap.Duration("wait_unless_leader", replicaWait))
	}
	if w.shortage.due && !wasDue {
		w.roundStart = time.Time{} // the first eviction needs a whole round to show on the disk
	}
}

// sendRequest sends a request to the leader of a group. This node accepts all its own requests, also the early ones.
func (w *Watcher) sendRequest(ctx context.Context, group uint32, r *Request) {
	if w.Local(group, r) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, watchEvery)
	defer cancel()
	_, _ = w.Remote(ctx, group, r.encode()) // the next check asks again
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

// planShrink returns a request for each group that can shrink, which together remove the given bytes. The histories keep
// at least kept bytes. It reorders histories.
//
// Every group gets a share in proportion to its records, because only its leader knows which records can still shrink.
// What a group cannot free is shared out again at the next check.
func planShrink(histories []quota.History, remove, kept int64) map[uint32]*Request {
	if remove <= 0 {
		return nil
	}
	each := fairShare(histories, kept)
	requests, above := make(map[uint32]*Request), totalBytes(histories)-kept
	for _, h := range slices.Backward(histories) {
		if h.Bytes <= each || above <= 0 {
			break
		}
		if requests[h.Group] == nil {
			requests[h.Group] = &Request{Keep: each}
		}
		if r := requests[h.Group]; len(r.Streams) < maxStreams {
			share := float64(h.Bytes-each) / float64(above)
			r.Streams = append(r.Streams, h.ID)
			r.Size += h.Bytes - int64(math.Round(share*float64(remove)))
		}
	}
	return requests
}

// fairShare returns the size to which the larger histories must shrink so that all together take kept bytes. It
// sorts histories by size.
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
