package control

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

const (
	// The memory of a waiting request, of each job that it watches, and of a job that Waits remembers.
	requestBytes    = 1100
	watchBytes      = 200
	rememberedBytes = 64
	// waitBudgets is how many times the planner's budget the waiting requests may take.
	waitBudgets = 4
	// minWaitBytes is enough for jsapi.MaxJobWaits requests.
	minWaitBytes = 16 << 20
	// assuredWaits is how many requests may always wait in a queue, even if other queues have used up the memory.
	assuredWaits = 16
	// generationTime is the least time for which a job is remembered, unless memory is short.
	generationTime = 30 * time.Second
)

// Waits is shared by the waiting requests of a group. It bounds their memory, and caches the state of the jobs that
// requests with "seqs" have found pending. Clients repeat such a request whenever one of its jobs ends, and the repeat
// then needs no read. The cache has two generations, and Due discards the older.
type Waits struct {
	group *leader.Group
	bytes int // memory of the waiting requests

	epochs        int
	recent, older map[jobKey]*outcome // nil for a job that is pending
	recentBytes   int
}

// jobKey identifies a job in the cache. Each queue has its own epoch, and takes a new epoch to invalidate its entries.
type jobKey struct {
	epoch int
	seq   uint64
}

// NewWaits returns the Waits of a term.
func NewWaits(g *leader.Group) *Waits { return &Waits{group: g} }

func (w *Waits) overLimit() bool {
	return w.bytes > max(waitBudgets*w.group.Planner.Config().Budget, minWaitBytes)
}

func (w *Waits) newEpoch() int {
	w.epochs++
	return w.epochs
}

// recall reports whether a job is in the cache, and returns its outcome, which is nil while it is pending.
func (w *Waits) recall(job jobKey) (ended *outcome, remembered bool) {
	ended, remembered = w.recent[job]
	if !remembered {
		ended, remembered = w.older[job]
	}
	return ended, remembered
}

// isPending reports whether a job is cached as pending. It ignores the older generation, so that a job which is still
// awaited is read and cached again before that generation is discarded.
func (w *Waits) isPending(job jobKey) bool {
	ended, remembered := w.recent[job]
	return remembered && ended == nil
}

func (w *Waits) remember(job jobKey, ended *outcome) {
	if w.recent == nil || w.recentBytes > w.group.Planner.Config().Budget/4 {
		w.Due(w.group.Clock.Now())
	}
	w.recent[job] = ended
	w.recentBytes += rememberedBytes
	if ended != nil {
		w.recentBytes += ended.size()
	}
}

func (w *Waits) forget(job jobKey) {
	delete(w.recent, job)
	delete(w.older, job)
}

// Due implements leader.Timer. It begins a new generation, or frees the memory after an empty one.
func (w *Waits) Due(now int64) {
	if w.recent != nil && w.recentBytes == 0 {
		w.recent, w.older = nil, nil
		return
	}
	w.older = w.recent
	w.recent = make(map[jobKey]*outcome)
	w.recentBytes = 0
	w.group.Timers.Set(w, now+int64(generationTime))
}
