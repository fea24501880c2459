package unload

import (
	"container/list"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

const (
	// idleFor is how long a stream must have been unused before it is unloaded, and the pause between two searches.
	idleFor = time.Second
	// searchEveryLoads is how many loads bring the next search for idle streams forward.
	searchEveryLoads = 256
)

// Stream is a loaded stream.
type Stream interface {
	// Quiesce reports whether the stream can be unloaded now. It may start a write after which it can.
	Quiesce() bool
	// Unload drops the stream's state from memory. It must call Policy.Remove.
	Unload()
}

// Usage is the policy's state for one stream. The zero value is that of a stream that is not loaded.
type Usage struct {
	element *list.Element
	usedAt  int64
}

type entry struct {
	stream Stream
	usage  *Usage
}

// Policy keeps the number of loaded streams of a group near a limit. Its times are those of leader.Group.Arrived.
type Policy struct {
	group  *leader.Group
	limit  int
	loaded list.List // of entry, in search order
	loads  int       // since the last search
	// next is when the next search is due, and turn when the engine's current turn began.
	next, turn int64
}

// New returns a policy for at most limit loaded streams. With a limit of 0 it never unloads.
func New(group *leader.Group, limit int) *Policy { return &Policy{group: group, limit: limit} }

// BeginTurn sets the time that Add and Touch record.
func (p *Policy) BeginTurn(now time.Time) { p.turn = p.group.Arrived(now) }

// Touch records a use of a stream.
func (p *Policy) Touch(u *Usage) { u.usedAt = p.turn }

// Add records that a stream has loaded.
func (p *Policy) Add(s Stream, u *Usage) {
	if p.limit > 0 {
		u.element, u.usedAt = p.loaded.PushBack(entry{s, u}), p.turn
		p.loads++
	}
}

// Remove records that a stream is unloaded or deleted.
func (p *Policy) Remove(u *Usage) {
	if u.element != nil {
		p.loaded.Remove(u.element)
		u.element = nil
	}
}

// OverLimit reports whether too many streams are loaded.
func (p *Policy) OverLimit() bool { return p.loaded.Len() > p.limit }

// UntilSearch returns the time until UnloadIdle searches again.
func (p *Policy) UntilSearch() time.Duration {
	return time.Duration(max(p.next-p.group.Arrived(time.Now()), 0))
}

// UnloadIdle unloads idle streams for one time slice, if too many are loaded and a search is due.
func (p *Policy) UnloadIdle() {
	notDue := p.loads < searchEveryLoads && p.turn < p.next
	if !p.OverLimit() || notDue {
		return
	}
	p.group.BeginSlice()
	before, usedBefore := p.loaded.Len(), p.turn-int64(idleFor)
	p.loads, p.next = 0, p.turn+int64(idleFor)
	for left := before; left > 0 && p.OverLimit(); left-- {
		if e, _ := p.loaded.Front().Value.(entry); e.usage.usedAt <= usedBefore && e.stream.Quiesce() {
			e.stream.Unload()
		} else {
			p.loaded.MoveToBack(e.usage.element)
		}
		if p.group.Overtime() {
			if p.loaded.Len() < before {
				p.next = p.turn
			}
			return
		}
	}
}
