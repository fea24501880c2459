package backup

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// ErasedQueue is a queue of an export from which something was erased after the export's moment.
type ErasedQueue struct {
	Account string `json:"account"`
	Queue   string `json:"queue"`
	// Tenants and Jobs count the erasures.
	Tenants int `json:"tenants"`
	Jobs    int `json:"jobs"`
}

// ReadErasures returns the rows of a metadata group that have marks of erasures.
func ReadErasures(metadata *storage.Store) (rows []record.MetaRow, _ error) {
	err := metadata.ScanMeta(erasure.RowPrefix, func(row record.MetaRow) bool {
		row.Value = bytes.Clone(row.Value)
		rows = append(rows, row)
		return true
	})
	return rows, err
}

// ApplyErasures gives the states of an export the result of ReadErasures for a later moment. Each affected queue then
// removes the erased data when it is first loaded, whichever command has restored it.
func ApplyErasures(states map[uint32]*storage.Store, later []record.MetaRow) (queues []ErasedQueue, _ error) {
	if len(later) == 0 {
		return nil, nil
	}
	added, err := addErasures(states[replication.Metadata], later)
	if err != nil || len(added) == 0 {
		return nil, err
	}
	for _, group := range slices.Sorted(maps.Keys(states)) {
		var streams []record.StoredStream
		err := states[group].Streams(func(row record.StoredStream) bool {
			if row.Description != nil { // otherwise a restore is still copying it
				streams = append(streams, row)
			}
			return true
		})
		if err != nil {
			return nil, err
		}
		for _, stream := range streams {
			d, err := plan.ParseStreamDescription(stream.Description)
			if err != nil {
				return nil, err
			}
			marks := added[erasure.Prefix(d.Account, d.Config.Name)]
			if marks == nil || !d.Config.IsJobQueue() {
				continue
			}
			if err := requestCatchUp(states[group], stream.ID); err != nil {
				return nil, err
			}
			tenants := marks.CountTenants()
			queues = append(queues, ErasedQueue{d.Account, d.Config.Name, tenants, len(marks) - tenants})
		}
	}
	return slices.Compact(queues), nil
}

// addErasures stores the later rows, and returns their new marks by the erasure.Prefix of their queues.
func addErasures(metadata *storage.Store, later []record.MetaRow) (map[string]erasure.Marks, error) {
	added, batch := make(map[string]erasure.Marks), metadata.NewBatch()
	byRow := make(map[string][]byte)
	for _, row := range later { // several clusters may have the same row
		byRow[row.Key] = append(byRow[row.Key], row.Value...)
	}
	for name, value := range byRow {
		old, err := metadata.Meta(name)
		if err != nil && !errors.Is(err, record.ErrNotFound) {
			return nil, err
		}
		known, marks := make(erasure.Marks), make(erasure.Marks)
		known.AddRow(old.Value)
		marks.AddRow(value)
		maps.DeleteFunc(marks, func(key erasure.Key, at int64) bool { return at <= known[key] })
		if len(marks) == 0 {
			continue
		}
		maps.Copy(known, marks)
		batch.PutMeta(record.MetaRow{Key: name, Version: max(old.Version, 1), Value: known.Encode()})
		prefix := name[:strings.LastIndexByte(name, '/')+1]
		if added[prefix] == nil {
			added[prefix] = make(erasure.Marks)
		}
		maps.Copy(added[prefix], marks)
	}
	return added, commitAsNextEntry(metadata, batch)
}

func requestCatchUp(state *storage.Store, queue record.StreamID) error {
	key := restored.StoredKey(restored.StateKey())
	value, _, err := state.JobRow(queue, key)
	if err != nil {
		return err
	}
	saved := restored.ParseState(value)
	next := restored.State{UndoneUpTo: saved.UndoneUpTo, BackupTime: state.Applied().Time, Phase: restored.CaughtUp.Next()}
	if saved.Phase != restored.CaughtUp { // the moment is inside a restore
		next.Options, next.BackupTime = saved.Options, saved.BackupTime
	}
	batch := state.NewBatch()
	batch.PutJobRow(queue, key, next.Row().Value)
	return commitAsNextEntry(state, batch)
}

// commitAsNextEntry commits a batch to a state that will not apply its log any further.
func commitAsNextEntry(state *storage.Store, batch *storage.Batch) error {
	a := state.Applied()
	batch.SetApplied(a.Index+1, a.Term, a.Fence, a.Time)
	return batch.Commit()
}
