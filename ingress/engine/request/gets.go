package request

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// getHolder is the holder of the direct gets of event groups. They follow the same rules, but come by the hundred
// thousand, so they have their own budget and cost one append and one comparison per sweep.
type getHolder struct {
	mu     sync.Mutex
	groups map[uint32][]*Call // by arrival
	bytes  int
}

// replayGets is how many held gets of a group a new leader takes per sweep. Most were answered by its predecessor, so
// the newest go first.
const replayGets = 2048

// add returns false if the budget is used up.
func (h *getHolder) add(c *Call) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.bytes >= maxHeldBytes {
		return false
	}
	if h.groups == nil {
		h.groups = make(map[uint32][]*Call)
	}
	h.groups[c.Group] = append(h.groups[c.Group], c)
	h.bytes += c.Msg.Size()
	return true
}

// takeNewest is take for at most replayGets gets.
func (h *getHolder) takeNewest(group uint32, pick func(*Call) bool) []*Call {
	h.mu.Lock()
	defer h.mu.Unlock()
	older := -replayGets
	for _, c := range h.groups[group] {
		if pick(c) {
			older++
		}
	}
	return h.takeLocked(group, func(c *Call) bool {
		if !pick(c) {
			return false
		}
		older--
		return older < 0
	})
}

// take removes and returns the gets of a group that pick selects.
func (h *getHolder) take(group uint32, pick func(*Call) bool) []*Call {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.takeLocked(group, pick)
}

func (h *getHolder) takeLocked(group uint32, pick func(*Call) bool) (picked []*Call) {
	calls := slices.DeleteFunc(h.groups[group], func(c *Call) bool {
		if !pick(c) {
			return false
		}
		picked = append(picked, c)
		h.bytes -= c.Msg.Size()
		return true
	})
	if len(calls) == 0 {
		delete(h.groups, group)
	} else {
		h.groups[group] = calls
	}
	return picked
}

// GroupsWithGets returns the groups for which direct gets are held.
func (h *Holder) GroupsWithGets() []uint32 {
	h.gets.mu.Lock()
	defer h.gets.mu.Unlock()
	return slices.Collect(maps.Keys(h.gets.groups))
}

// TakeGets removes and returns the newest held gets of a group that pick selects, at most replayGets of them.
func (h *Holder) TakeGets(group uint32, pick func(*Call) bool) []*Call {
	return h.gets.takeNewest(group, pick)
}

// SweepGets forgets the gets of a group that have reached another leader, and rejects those that have waited too long.
func (h *Holder) SweepGets(group uint32, reached func(*Call) bool) {
	oldest := time.Now().Add(-h.maxWait())
	var expired []*Call
	for _, c := range h.gets.take(group, func(c *Call) bool { return reached(c) || c.At.Before(oldest) }) {
		switch {
		case !reached(c):
			expired = append(expired, c)
		case c.Mine:
			h.LeaveToLeader(c)
		}
	}
	h.rejectExpired(expired)
}
