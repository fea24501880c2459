package backup

import (
	"encoding/json"
	"math"
	"testing"

	"github.com/holdfast-mq/holdfast/node/backup/shipping"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestWhichCutsAreKept(t *testing.T) {
	t.Parallel()
	cutOf := func(moves string, group1 uint64) *shipping.Cut {
		return &shipping.Cut{Moves: moves, Groups: map[uint32]shipping.Position{0: {Index: 20}, 1: {Index: group1}}}
	}
	before, moved, key := cutOf("0", 1), cutOf("1", 2), keptCutsKey(9)
	for name, test := range map[string]struct {
		bytes         int // of the row that exists
		stored        uint64
		last, cut     *shipping.Cut
		deleted, kept int
	}{
		"the same layout":           {last: before, cut: cutOf("0", 2), stored: 9},
		"a move":                    {last: before, cut: moved, kept: 2},
		"an election":               {last: before, cut: cutOf("0", 0), kept: 2},
		"a new leader of group 0":   {cut: before, kept: 1},
		"every archiver has passed": {last: before, cut: before, stored: 10, deleted: 1},
		"no archiver is left":       {last: before, stored: math.MaxUint64, deleted: 1},
		"below the bound":           {last: before, cut: moved, bytes: maxKeptCutBytes - len(key) - 1, kept: 2},
		"at the bound":              {last: before, cut: moved, bytes: maxKeptCutBytes - len(key)},
		"room is made":              {last: before, cut: moved, bytes: maxKeptCutBytes, stored: 10, deleted: 1, kept: 2},
	} {
		rows := []record.MetaRow{{Key: key, Value: make([]byte, test.bytes)}}
		writes, err := keptCutWrites(rows, test.stored, test.last, test.cut)
		var kept []shipping.Cut
		deleted := 0
		for _, write := range writes {
			if write.Value == nil {
				deleted++
			} else {
				err = json.Unmarshal(write.Value, &kept)
			}
		}
		if err != nil || deleted != test.deleted || len(kept) != test.kept {
			t.Errorf("%s: deleted %d rows, and kept %d cuts: %v", name, deleted, len(kept), err)
		}
	}
}
