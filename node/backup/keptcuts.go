package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/shipping"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// No moment is restorable between two cuts with different layouts, and an archiver takes no cuts while it is down or waits
// for its storage. While the cluster knows an archiver, the leader of group 0 therefore takes cuts too, and keeps those on
// both sides of each change until every archiver has passed them.

const (
	// keptCutsPrefix starts the key of a row of group 0 with a list of cuts. The last one's index in group 0 follows.
	keptCutsPrefix = "kept-cuts/"
	// maxKeptCutBytes is the size of these rows from which no further one is added.
	maxKeptCutBytes = 4 << 20
	keepCutEvery    = time.Second
	keepCutTimeout  = 10 * time.Second
)

func keptCutsKey(index uint64) string { return fmt.Sprintf("%s%020d", keptCutsPrefix, index) }

// A cutKeeper keeps cuts while its node leads group 0.
type cutKeeper struct {
	source *Source
	// last is the newest cut, or nil. One with another layout replaces it only once a row has both.
	last atomic.Pointer[shipping.Cut]
}

func (k *cutKeeper) run(ctx context.Context) {
	task.Every(ctx, keepCutEvery, func() bool {
		ctx, cancel := context.WithTimeout(ctx, keepCutTimeout)
		defer cancel()
		_ = k.step(ctx) // the next step tries again, and the archiver reports a gap that results
		return true
	})
}

func (k *cutKeeper) step(ctx context.Context) error {
	host := k.source.host
	if g := host.Group(replication.Metadata); g == nil || g.Term() == nil {
		k.last.Store(nil)
		return nil
	}
	rows, err := k.rowsFrom(0)
	if err != nil {
		return err
	}
	var cut *shipping.Cut
	stored := host.ArchivedIndex(replication.Metadata)
	if stored != math.MaxUint64 {
		cut, err = k.source.Cut(ctx)
		if err != nil {
			return err
		}
	}
	writes, err := keptCutWrites(rows, stored, k.last.Load(), cut)
	if err == nil && len(writes) > 0 {
		err = host.Meta().Write(ctx, nil, writes)
	}
	if err == nil {
		k.last.Store(cut)
	}
	return err
}

// keptCutWrites deletes the rows that end before the index stored, and adds one if cut does not have the layout of last.
// Either cut may be nil.
func keptCutWrites(rows []record.MetaRow, stored uint64, last, cut *shipping.Cut) (writes []record.MetaWrite, _ error) {
	size := 0
	for _, row := range rows {
		if row.Key < keptCutsKey(stored) {
			writes = append(writes, record.MetaWrite{Key: row.Key})
		} else {
			size += len(row.Key) + len(row.Value)
		}
	}
	if cut == nil || size >= maxKeptCutBytes || (last != nil && last.HasLayoutOf(cut)) {
		return writes, nil
	}
	cuts := []*shipping.Cut{cut}
	if last != nil {
		cuts = []*shipping.Cut{last, cut}
	}
	value, err := json.Marshal(cuts)
	return append(writes, record.MetaWrite{Key: keptCutsKey(cut.Groups[replication.Metadata].Index), Value: value}), err
}

// rowsFrom returns the rows that end at an index of group 0 or later, in order.
func (k *cutKeeper) rowsFrom(index uint64) (rows []record.MetaRow, _ error) {
	first := keptCutsKey(index)
	err := k.source.host.Meta().Scan(keptCutsPrefix, func(row record.MetaRow) bool {
		if row.Key >= first {
			rows = append(rows, row)
		}
		return true
	})
	return rows, err
}

// onCall serves cluster.CallKeptCuts.
func (k *cutKeeper) onCall(_ context.Context, _ string, _ uint32, payload []byte) ([]byte, error) {
	var after shipping.Mark
	if err := json.Unmarshal(payload, &after); err != nil {
		return nil, fmt.Errorf("%w: %w", record.ErrFormat, err)
	}
	last := k.last.Load() // before the rows, so that a change of the layout is in at least one of the two
	rows, err := k.rowsFrom(after.Index)
	if err != nil {
		return nil, err
	}
	cuts := []*shipping.Cut{}
	for _, row := range rows {
		var kept []*shipping.Cut
		if json.Unmarshal(row.Value, &kept) == nil { // a corrupt row leaves a gap, and must not stop the archiver
			cuts = append(cuts, kept...)
		}
	}
	if last != nil {
		cuts = append(cuts, last)
	}
	return json.Marshal(cuts)
}

// KeptCuts returns the cuts that the cluster has kept since an entry of group 0, as JSON.
func (s *Source) KeptCuts(ctx context.Context, after shipping.Mark) ([]byte, error) {
	leader, _ := s.view.Leader(replication.Metadata)
	if leader == "" {
		return nil, errors.New("group 0 has no leader")
	}
	payload, err := json.Marshal(after)
	if err != nil {
		return nil, err
	}
	return s.host.Transport().Call(ctx, leader, replication.Metadata, cluster.CallKeptCuts, payload)
}
