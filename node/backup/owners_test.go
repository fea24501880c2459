package backup

import (
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestBackupDetectsAClaimThatMovedBetweenGroups(t *testing.T) {
	t.Parallel()
	old := record.StreamRow{ID: 1, Group: 1, Account: "A", Name: "OLD", Subjects: []string{"a.*"}}
	for name, c := range map[string]struct {
		account, stream, subject string
		conflict                 bool
	}{
		"unrelated": {"A", "NEW", "b", false}, "same name": {"A", "OLD", "b", true},
		"same subject": {"A", "NEW", "a.b", true}, "other account": {"B", "OLD", "a.b", false},
	} {
		next := record.StreamRow{ID: 2, Group: 2, Account: c.account, Name: c.stream, Subjects: []string{c.subject}}
		for _, listed := range []map[record.StreamID]directoryEntry{
			{2: {subjects: next.Subjects}}, {1: {subjects: []string{"updated"}}, 2: {subjects: next.Subjects}},
		} {
			if err := checkClaims([]record.StreamRow{old, next}, listed); (err != nil) != c.conflict {
				t.Errorf("%s, directory %v: %v", name, listed, err)
			}
		}
	}
	restored := old
	restored.ID = 2
	if checkClaims([]record.StreamRow{old, restored}, map[record.StreamID]directoryEntry{2: {subjects: old.Subjects}}) == nil {
		t.Error("a backup may have both a queue and the restored one that has replaced it")
	}
}

// listing returns a directory that gives stream 1 to a group, or does not list it if group is 0.
func listing(group uint32) *directory {
	d := &directory{groups: []uint32{1, 2}, streams: make(map[record.StreamID]directoryEntry)}
	if group != 0 {
		d.streams[1] = directoryEntry{group: group, version: uint64(group)}
	}
	return d
}

func TestBackupTakesOneWholeCopyOfAMovingStream(t *testing.T) {
	t.Parallel()
	const none = copyState(-1)
	for name, c := range map[string]struct {
		before, after uint32       // the owner according to the directory
		copies        [2]copyState // in groups 1 and 2
		want          uint32
		stale         []uint32
	}{
		"being copied":                     {1, 1, [2]copyState{copyServed, copyPartial}, 1, nil},
		"sealed and complete":              {1, 1, [2]copyState{copyFrozen, copyFrozen}, 1, nil},
		"left over from an aborted move":   {1, 1, [2]copyState{copyServed, copyFrozen}, 1, nil},
		"left over from an earlier move":   {2, 2, [2]copyState{copyFrozen, copyFrozen}, 2, nil},
		"moved after both checkpoints":     {1, 2, [2]copyState{copyServed, copyPartial}, 1, nil},
		"moved before both checkpoints":    {1, 2, [2]copyState{none, copyServed}, 2, nil},
		"moved, and served by both":        {1, 2, [2]copyState{copyServed, copyServed}, 2, nil},
		"moved between the checkpoints":    {1, 2, [2]copyState{none, copyPartial}, 0, []uint32{2}},
		"a complete copy may be outdated":  {1, 2, [2]copyState{none, copyFrozen}, 0, []uint32{2}},
		"created and sealed meanwhile":     {0, 2, [2]copyState{copyFrozen, copyPartial}, 1, nil},
		"deleted after its checkpoint":     {1, 0, [2]copyState{copyServed, none}, 1, nil},
		"left over from a deleted stream":  {0, 0, [2]copyState{copyFrozen, copyServed}, 0, nil},
		"listed, but not created in group": {1, 1, [2]copyState{none, none}, 0, nil},
	} {
		before, taken := listing(c.before), make(map[uint32]*checkpoint)
		for i, state := range c.copies {
			group := &checkpoint{group: uint32(i + 1), before: before}
			taken[group.group] = group
			if state != none {
				group.streams = []streamCopy{{Row: record.StreamRow{ID: 1}, State: state}}
			}
		}
		chosen, stale := chooseCopies(taken, before, listing(c.after))
		got := uint32(0)
		if chosen[1] != nil {
			got = chosen[1].Row.Group
		}
		if got != c.want || !slices.Equal(stale, c.stale) {
			t.Errorf("%s: taken from group %d, want %d; stale groups %v, want %v", name, got, c.want, stale, c.stale)
		}
	}
}

func TestBackupDoesNotSeparateAQueueFromItsDeadLetters(t *testing.T) {
	t.Parallel()
	now := &directory{streams: map[record.StreamID]directoryEntry{1: {group: 2}, 2: {group: 2}}}
	queue := &streamCopy{Row: record.StreamRow{ID: 1, Name: "Q", Group: 1}, Partners: []string{"DEAD"}}
	for group, separated := range map[uint32]bool{1: false, 2: true} {
		letters := &streamCopy{Row: record.StreamRow{ID: 2, Name: "DEAD", Group: group}}
		if err := checkPartners(map[record.StreamID]*streamCopy{1: queue, 2: letters}, now); (err != nil) != separated {
			t.Errorf("dead letters from group %d: %v", group, err)
		}
	}
}
