package replication

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file is the registry of the archivers, for which replicas keep log (archivelog.go).

const (
	// ArchiverPrefix starts the keys of the archivers in the metadata group; an ID follows; ArchiverRow.
	ArchiverPrefix = "archiver/"
	// ArchiverExpiry is how long after its last report an archiver is forgotten. It bounds how long a deleted payload stays
	// in a log for an archiver that stores nothing.
	ArchiverExpiry = 24 * time.Hour
	// ArchiverSilence is how long after its last report an archiver counts as reading.
	ArchiverSilence = 15 * time.Second
)

// ArchiverRow is the last report of an archiver.
type ArchiverRow struct {
	// Stored is the last entry of each group that the archive has. Of any other group, it needs the whole log.
	Stored map[uint32]uint64 `json:"stored"`
	// Behind is set while the archiver does not keep up with the cluster.
	Behind bool `json:"behind,omitempty"`
	// At is the time of the report on the metadata group's clock.
	At int64 `json:"at"`
}

// archivers is a node's view of the rows.
type archivers struct {
	last atomic.Pointer[map[string]ArchiverRow] // by key, as last read from a healthy metadata replica
	// unflushed is set when a row has appeared that the metadata replica's state could lack after a crash.
	unflushed atomic.Bool
}

// RecordArchiver stores the report of an archiver, and deletes the rows that have expired.
func (h *Host) RecordArchiver(ctx context.Context, id string, row ArchiverRow) error {
	var running bool
	row.At, running = h.meta.group.Load().replica.Load().clock.Now()
	if !running {
		return errors.New("the clock of the metadata group has not started on this node")
	}
	value, err := json.Marshal(row)
	if err != nil {
		return err
	}
	writes := []record.MetaWrite{{Key: ArchiverPrefix + id, Value: value}}
	for key, other := range h.archiverRows() {
		if key != writes[0].Key && time.Duration(row.At-other.At) >= ArchiverExpiry {
			writes = append(writes, record.MetaWrite{Key: key})
		}
	}
	return h.meta.Write(ctx, nil, writes)
}

// ArchiverBehind reports whether an archiver is reading, and does not keep up with the cluster.
func (h *Host) ArchiverBehind() bool {
	return slices.ContainsFunc(h.archiversWithin(ArchiverSilence), func(row ArchiverRow) bool { return row.Behind })
}

// ArchivedIndex returns the last entry of a group that every archiver has reported, or math.MaxUint64 if there is none.
func (h *Host) ArchivedIndex(group uint32) uint64 {
	index := uint64(math.MaxUint64)
	for _, row := range h.archiversWithin(ArchiverExpiry) {
		index = min(index, row.Stored[group])
	}
	return index
}

// archiversWithin returns the rows that are younger than age.
func (h *Host) archiversWithin(age time.Duration) []ArchiverRow {
	meta := h.meta.group.Load()
	if meta == nil {
		return nil // being opened
	}
	now := meta.Now() // a clock that has not started is behind, and so expires no row early
	return slices.DeleteFunc(slices.Collect(maps.Values(h.archiverRows())), func(row ArchiverRow) bool {
		return time.Duration(now-row.At) >= age
	})
}

// archiverRows returns the rows by key. While the metadata replica is corrupt or being replaced, they are the last ones
// that it had. The caller must not change them.
func (h *Host) archiverRows() map[string]ArchiverRow {
	var last map[string]ArchiverRow
	if stored := h.archivers.last.Load(); stored != nil {
		last = *stored
	}
	rows := make(map[string]ArchiverRow)
	err := h.meta.Scan(ArchiverPrefix, func(r record.MetaRow) bool {
		if row, err := decodeRow[ArchiverRow](r); err == nil {
			rows[r.Key] = row
		}
		return true
	})
	if err != nil || len(rows) == 0 { // the write that deletes a row adds another
		return last
	}
	for key := range rows {
		if _, known := last[key]; !known {
			h.archivers.unflushed.Store(true)
		}
	}
	h.archivers.last.Store(&rows)
	return rows
}
