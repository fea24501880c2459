package replication

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
)

// heldGroups is the set of replicas that a node holds, in memory. The NODE file lists them durably (editHeld). Readers take
// an immutable snapshot without a lock.
type heldGroups struct {
	list atomic.Pointer[[]*Group] // ascending
	mu   sync.Mutex               // serializes changes
}

func (s *heldGroups) all() []*Group {
	if list := s.list.Load(); list != nil {
		return *list
	}
	return nil
}

func searchGroup(list []*Group, id uint32) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(g *Group, id uint32) int { return cmp.Compare(g.id, id) })
}

func (s *heldGroups) find(id uint32) *Group {
	list := s.all()
	if i, ok := searchGroup(list, id); ok {
		return list[i]
	}
	return nil
}

func (s *heldGroups) add(g *Group) {
	s.change(func(list []*Group) []*Group {
		i, _ := searchGroup(list, g.id)
		return slices.Insert(list, i, g)
	})
}

func (s *heldGroups) remove(g *Group) {
	s.change(func(list []*Group) []*Group {
		return slices.DeleteFunc(list, func(o *Group) bool { return o == g })
	})
}

func (s *heldGroups) change(edit func([]*Group) []*Group) {
	s.mu.Lock()
	list := slices.Clip(edit(slices.Clone(s.all())))
	s.list.Store(&list)
	s.mu.Unlock()
}

// Group returns this node's replica of a group, or nil if the node does not hold that group. The metadata group is always
// held. Any other replica may be closed and deleted at any time: its methods then fail or report a stopped replica.
func (h *Host) Group(id uint32) *Group { return h.held.find(id) }

// Groups returns a snapshot of the replicas that this node holds, in ascending order, so the metadata group is first. The
// numbers may have gaps. The caller must not modify the slice.
func (h *Host) Groups() []*Group { return h.held.all() }

// servedTerm returns the term of leadership that this node serves in a group, or nil.
func (h *Host) servedTerm(group uint32) *Term {
	if g := h.Group(group); g != nil {
		return g.Term()
	}
	return nil
}

// listedGroups returns the stream groups whose replicas the NODE file requires.
func (h *Host) listedGroups() []uint32 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.identity.streamGroups(h.cfg.Groups)
}

// editHeld durably changes the stream groups that the NODE file lists, and converts the file to its sparse form.
func (h *Host) editHeld(edit func([]uint32) []uint32) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := h.identity
	next.setHeld(edit(next.streamGroups(h.cfg.Groups)))
	if h.identity.sparse() && slices.Equal(next.Held, h.identity.Held) {
		return nil
	}
	if err := next.write(); err != nil {
		return err
	}
	// Only these fields are assigned, because the others are read without the lock.
	h.identity.Version = next.Version
	h.identity.Groups = next.Groups
	h.identity.Held = next.Held
	h.sparse.Store(true)
	return nil
}
