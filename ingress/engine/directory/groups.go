package directory

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// claimLife is how long a stream that has not been reserved counts towards its group.
const claimLife = 5 * time.Second

// A claim is the group of a stream that is about to be reserved.
type claim struct {
	group uint32
	until time.Time
}

// Claim chooses the group of a new stream: that of one of its partners, or else the first of the candidates that has the
// fewest streams. The stream and its partners count towards that group from now on, so that concurrent creates spread too.
// The caller calls release once it knows whether the stream was reserved.
func (d *Directory) Claim(stream Key, partners []string, candidates []uint32) (group uint32, release func(reserved bool)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.refresh()
	keys := []Key{stream}
	for _, name := range partners {
		key := Key{Account: stream.Account, Name: name}
		if group := d.groupLocked(key); group != 0 {
			return group, func(bool) { d.dropClaims(keys[:1]) }
		}
		keys = append(keys, key)
	}
	if len(candidates) == 1 {
		return candidates[0], func(bool) {}
	}
	group = d.chooseLocked(keys, candidates)
	for _, key := range keys {
		d.mu.claims[key] = claim{group, time.Now().Add(claimLife)}
	}
	return group, func(reserved bool) {
		if reserved {
			keys = keys[:1] // its client creates the partners next
		}
		d.dropClaims(keys)
	}
}

// chooseLocked returns the candidate that one of some streams has claimed, or else the emptiest.
func (d *Directory) chooseLocked(streams []Key, candidates []uint32) uint32 {
	now, counts := time.Now(), maps.Clone(d.mu.groups)
	for key, c := range d.mu.claims {
		if now.After(c.until) || d.groupLocked(key) != 0 {
			delete(d.mu.claims, key)
		} else {
			counts[c.group]++
		}
	}
	for _, key := range streams {
		if group := d.mu.claims[key].group; slices.Contains(candidates, group) {
			return group
		}
	}
	return slices.MinFunc(candidates, func(a, b uint32) int { return cmp.Compare(counts[a], counts[b]) })
}

// groupLocked returns the group of a stream in any phase, or 0 if it has no row.
func (d *Directory) groupLocked(stream Key) uint32 {
	if a := d.mu.accounts[stream.Account]; a != nil {
		return a.rows[stream.Name].row.Group
	}
	return 0
}

func (d *Directory) dropClaims(streams []Key) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, key := range streams {
		delete(d.mu.claims, key)
	}
}

// Occupied returns the groups that have a stream in any phase, in no order.
func (d *Directory) Occupied() (groups []uint32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.refresh()
	for group, streams := range d.mu.groups {
		if streams > 0 && group != 0 {
			groups = append(groups, group)
		}
	}
	return groups
}

// ErrGroupClosed is returned by Reserve if the row's group takes no new streams.
var ErrGroupClosed = errors.New("the group takes no new streams")

// OpenWhile reports whether a group takes new streams, and returns the conditions under which it still does.
type OpenWhile func(group uint32) (conds []record.MetaCond, open bool)

// SetOpenWhile makes Reserve write a row only while its group is open, so that no stream appears in a group that was found
// empty after it had closed. A stream may still join its partner there. It must be called before the first edit.
func (d *Directory) SetOpenWhile(f OpenWhile) { d.openWhile = f }

// requireOpen adds the conditions under which the group of a new row is open.
func (d *Directory) requireOpen(e *edit, entry *metaEntry) error {
	if e.change != nil || d.openWhile == nil {
		return nil
	}
	if partner, _ := d.Row(e.row.Account, e.partner); e.partner != "" && partner.Group != 0 {
		return nil
	}
	conds, open := d.openWhile(e.row.Group)
	if !open {
		return ErrGroupClosed
	}
	for _, c := range conds {
		if !slices.Contains(entry.conds, c) {
			entry.conds = append(entry.conds, c)
		}
	}
	return nil
}

// A Move is a change of a stream's group.
type Move struct {
	Key
	ID       record.StreamID
	From, To uint32
}

// TakeMoves returns the moves since its previous call, oldest first.
func (d *Directory) TakeMoves() []Move {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.refresh()
	moves := d.mu.moves
	d.mu.moves = []Move{}
	return moves
}
