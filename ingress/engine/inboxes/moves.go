package inboxes

import "time"

// keepAfterMove is how long a group still knows the workers of a stream that has left it. If its leader crashes before it
// has ended their pulls, the next one wakes them.
const keepAfterMove = 30 * time.Second

// Follow copies the workers of a stream that has moved into the registry of its new group.
func (r *Registry) Follow(account, stream string, to *Registry, now time.Time) {
	moved := make(map[Inbox]*entry)
	r.mu.Lock()
	for in, e := range r.entries {
		if in.Account == account && e.stream == stream && e.left.IsZero() {
			e.left = now
			moved[in] = &entry{
				first: e.first, seen: e.seen, subscription: e.subscription, replaced: e.replaced,
				stream: stream, lost: e.lost,
			}
		}
	}
	r.mu.Unlock()
	to.mu.Lock()
	defer to.mu.Unlock()
	for in, e := range moved {
		if known := to.entries[in]; known != nil && known.left.IsZero() { // it has pulled there already
			known.first.Batch = max(known.first.Batch, e.first.Batch)
			known.first.Bytes = max(known.first.Bytes, e.first.Bytes)
			known.stream = stream
		} else if to.touch(in, e.first, now) != nil {
			to.entries[in] = e
		}
	}
}

// TakeLost returns the workers of a stream whose last request reached no leader.
func (r *Registry) TakeLost(account, stream string) []Worker {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []Worker
	for in, e := range r.entries {
		if e.lost && e.taken.IsZero() && e.stream == stream && in.Account == account {
			e.lost = false
			out = append(out, Worker{in, e.first})
		}
	}
	return out
}
