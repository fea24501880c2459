package backup

import (
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// The groups of a backup are captured at slightly different times, while streams are created, updated, moved and deleted.
// The checkpoints therefore decide which streams the backup has, and its directory is derived from them. Using group 0's
// directory instead could drop a dead-letter stream that holds jobs of a queue which is kept.

// A streamCopy is the data that one checkpoint holds of a stream.
type streamCopy struct {
	// Row is the stream's directory row according to the group. A partial copy has only the ID.
	Row      record.StreamRow `json:"row"`
	Messages uint64           `json:"messages"`
	// Partners are the names of its dead-letter and history streams.
	Partners []string  `json:"partners,omitempty"`
	State    copyState `json:"state,omitempty"`
}

// copyState is the progress of a move, as it affects one copy.
type copyState int

const (
	copyServed  copyState = iota // no move has marked it
	copyFrozen                   // it is whole, but another group may have served the stream since
	copyPartial                  // it is being received
)

// isUsable reports whether a copy in c holds everything that was acknowledged before the backup began, and is not obsolete.
// now was read after all checkpoints were taken.
func (c *checkpoint) isUsable(s *streamCopy, now *directory) bool {
	before, listedBefore := c.before.streams[s.Row.ID]
	_, listedNow := now.streams[s.Row.ID]
	switch {
	case s.State == copyPartial:
		return false
	case listedBefore && before.group == c.group:
		return true
	}
	return listedNow && (s.State == copyServed || !listedBefore)
}

// chooseCopies picks one usable copy of each stream, that of its present owner if possible. It also returns the groups
// that need a new checkpoint, because they received a stream which its source had already deleted. first was read before all
// checkpoints were taken.
func chooseCopies(
	taken map[uint32]*checkpoint, first, now *directory,
) (chosen map[record.StreamID]*streamCopy, stale []uint32) {
	chosen = make(map[record.StreamID]*streamCopy)
	for _, group := range slices.Sorted(maps.Keys(taken)) {
		c := taken[group]
		for i := range c.streams {
			s := &c.streams[i]
			s.Row.Group = group
			if c.isUsable(s, now) && (chosen[s.Row.ID] == nil || now.streams[s.Row.ID].group == group) {
				chosen[s.Row.ID] = s
			}
		}
	}
	for id := range first.streams {
		entry, listed := now.streams[id]
		if !listed || chosen[id] != nil || !slices.Contains(now.groups, entry.group) {
			continue
		}
		// If its row has not changed, the group does not have the stream: it is still being created, for example.
		if c := taken[entry.group]; c == nil || c.before.streams[id].version != entry.version {
			stale = append(stale, entry.group)
		}
	}
	slices.Sort(stale)
	return chosen, slices.Compact(stale)
}

// checkPartners returns an error if a queue and its dead-letter or history stream come from different groups only because
// they moved meanwhile. A job could then be in both or neither.
func checkPartners(chosen map[record.StreamID]*streamCopy, now *directory) error {
	type name struct{ account, stream string }
	byName := make(map[name]*streamCopy, len(chosen))
	for _, s := range chosen {
		byName[name{s.Row.Account, s.Row.Name}] = s
	}
	moved := func(s *streamCopy) bool {
		entry, listed := now.streams[s.Row.ID]
		return listed && entry.group != s.Row.Group
	}
	for _, s := range chosen {
		for _, partner := range s.Partners {
			if p := byName[name{s.Row.Account, partner}]; p != nil && p.Row.Group != s.Row.Group && (moved(s) || moved(p)) {
				return fmt.Errorf("streams %s and %s moved while the groups were captured", s.Row.Name, partner)
			}
		}
	}
	return nil
}

// checkClaims returns an error if two streams have the same name or overlapping subjects, which happens if one took them
// over from the other between the checkpoints of their groups, or if a restored queue was about to replace another. The
// directory has no such pair, so at least one of the two differs from it.
func checkClaims(streams []record.StreamRow, listed map[record.StreamID]directoryEntry) error {
	for _, a := range streams {
		if entry, ok := listed[a.ID]; ok && slices.Equal(entry.subjects, a.Subjects) {
			continue
		}
		for _, b := range streams {
			if a.ID != b.ID && a.Account == b.Account && (a.Name == b.Name || anyOverlap(a.Subjects, b.Subjects)) {
				return fmt.Errorf("streams %s and %s changed while the groups were captured", a.Name, b.Name)
			}
		}
	}
	return nil
}

func anyOverlap(these, those []string) bool {
	return slices.ContainsFunc(these, func(a string) bool {
		return slices.ContainsFunc(those, func(b string) bool { return jsapi.SubjectsOverlap(a, b) })
	})
}
