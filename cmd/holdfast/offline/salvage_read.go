package offline

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// logCommand is the type of log entries that hold an envelope.
const logCommand = 0

// openState opens the state in a replica's directory for reading; it changes nothing there.
// If the pointer file is corrupt, it uses the newest database that opens. If none does, it rebuilds one from the
// tables, in scratch. The errors describe the corruption. The store is nil if no state could be read.
func openState(ctx context.Context, dir, scratch string) (*storage.Store, []error) {
	c := storage.Config{Dir: filepath.Join(dir, "state"), ReadOnly: true, Damaged: ignoreCorruption, Fatal: ignoreCorruption}
	s, corruption := storage.Open(c)
	switch {
	case corruption == nil:
		return s, nil
	case !errors.Is(corruption, record.ErrDamaged):
		return nil, []error{corruption}
	}
	dbs := listDatabases(c.Dir)
	for _, db := range dbs {
		c.DB = db
		if s, err := storage.Open(c); err == nil {
			return s, []error{corruption}
		}
	}
	found := []error{corruption}
	for _, db := range dbs {
		to := storage.Config{Dir: filepath.Join(scratch, db), Damaged: ignoreCorruption, Fatal: ignoreCorruption}
		s, lost, err := storage.Rebuild(ctx, storage.DefaultFS(), filepath.Join(c.Dir, db), to)
		found = append(found, lost...)
		if err == nil {
			return s, append(found, fmt.Errorf("%w: %s was rebuilt from its tables, so deleted messages may reappear",
				record.ErrDamaged, filepath.Join(c.Dir, db)))
		}
		found = append(found, err)
	}
	return nil, found
}

// listDatabases returns the database directories of a state: the current one, then the others, newest first.
func listDatabases(state string) []string {
	names, err := filepath.Glob(filepath.Join(state, "db-*"))
	if err != nil {
		return nil
	}
	inForce, _ := storage.InForce(storage.DefaultFS(), state) // on an error, none is preferred
	rank := func(name string) int {
		if filepath.Base(name) == inForce {
			return 0
		}
		return 1
	}
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(rank(a)-rank(b), len(b)-len(a), strings.Compare(b, a))
	})
	for i, name := range names {
		names[i] = filepath.Base(name)
	}
	return names
}

// scanStreamRows calls take for the stream rows that the log of group 0 puts.
func scanStreamRows(dir string, take func(value []byte)) error {
	_, gaps, err := seglog.Salvage(storage.DefaultFS(), filepath.Join(dir, "log"), func(e *seglog.Entry, _ int) error {
		if e.Type != logCommand {
			return nil
		}
		if t, err := command.TypeOf(e.Data); err != nil || t != command.EntryMeta {
			return err
		}
		m, err := command.ParseMetaBatch(e.Data)
		if err != nil {
			return err
		}
		for _, w := range m.Writes {
			if strings.HasPrefix(w.Key, streamRows) && w.Value != nil {
				take(w.Value)
			}
		}
		return nil
	})
	for _, g := range gaps {
		err = errors.Join(err, g.Cause)
	}
	return err
}

// copyState copies the messages that the state holds and the log does not delete.
func (w *salvager) copyState(store *storage.Store) error {
	var rows []record.StoredStream
	if err := store.Streams(func(row record.StoredStream) bool {
		row.Description = slices.Clone(row.Description)
		rows = append(rows, row)
		return true
	}); err != nil {
		w.addProblem(fmt.Errorf("list of streams: %w", err))
	}
	rows = w.withMovedIn(rows)
	for i := range rows {
		if w.descriptions[rows[i].ID] == nil {
			w.descriptions[rows[i].ID] = rows[i].Description
		}
		if err := w.copyStream(store, &rows[i]); err != nil {
			return err
		}
	}
	return nil
}

func (w *salvager) copyStream(store *storage.Store, row *record.StoredStream) error {
	f, err := w.outputFile(row.ID)
	if err != nil {
		return err
	}
	next := row.State.FirstSeq
	var failed error
	err = store.Scan(row.ID, next, func(seq uint64, b []byte) bool {
		m, err := record.ParseMessage(seq, b)
		switch {
		case err != nil:
			f.markUnreadable(seq)
			w.addProblem(err)
		case !w.deleted[row.ID].has(seq, origin{}):
			failed = f.writeMessage(&m, origin{})
			if copied := w.movedIn[row.ID]; copied != nil {
				copied[seq] = true
			}
		}
		next = seq + 1
		return failed == nil
	})
	if err == nil || failed != nil {
		return failed
	}
	// A block is corrupt. Look up the remaining messages one by one.
	w.addProblem(fmt.Errorf("stream %d from sequence %d on: %w", row.ID, next, err))
	skippedFrom, skippedTo := skippedByRestore(row.Description)
	for seq := next; seq <= row.State.LastSeq; seq++ {
		if skippedFrom <= seq && seq <= skippedTo { // a corrupt block may span this gap
			seq = skippedTo
			continue
		}
		m, err := store.Message(row.ID, seq)
		switch {
		case errors.Is(err, record.ErrNotFound):
			following := row.State.LastSeq + 1
			if store.ScanKeys(row.ID, seq+1, func(found uint64) bool { following = found; return false }) == nil {
				seq = following - 1 // a gap can have billions of sequences
			}
		case err != nil:
			f.markUnreadable(seq)
		case !w.deleted[row.ID].has(seq, origin{}):
			if err := f.writeMessage(&m, origin{}); err != nil {
				return err
			}
		}
	}
	return nil
}

// skippedByRestore returns the sequences that a stream has skipped after its latest restore, or zeros.
func skippedByRestore(description []byte) (first, last uint64) {
	var d struct {
		Skipped struct {
			First uint64 `json:"first"`
			Last  uint64 `json:"last"`
		} `json:"skipped"`
	}
	if json.Unmarshal(description, &d) != nil {
		return 0, 0
	}
	return d.Skipped.First, d.Skipped.Last
}

// eachEnvelope calls f for the envelopes of the log that the state does not hold and that
// the fence admits; the first one after a gap is admitted if it is newer than the last one
// before it. It returns the corruption of the log and the error of f separately.
func (w *salvager) eachEnvelope(f func(at origin, t command.Type, body []byte) error) (corruption, failed error) {
	fence, gapsBefore := w.fence, 0
	dir := filepath.Join(w.dir, "log")
	_, gaps, corruption := seglog.Salvage(storage.DefaultFS(), dir, func(e *seglog.Entry, gaps int) error {
		w.source.LogLast = e.Index
		if e.Index <= w.source.Applied || e.Type != logCommand {
			return nil
		}
		if t, err := command.TypeOf(e.Data); err != nil || t != command.EntryEnvelope {
			return err
		}
		envelope, err := command.ParseEnvelope(e.Data)
		if err != nil {
			return err
		}
		afterGap := gaps > gapsBefore && envelope.Fence.Term == e.Term && envelope.Fence.Compare(fence) > 0
		if !afterGap && !fence.Admits(envelope.Fence, envelope.Base, e.Term) {
			return nil
		}
		fence, gapsBefore = envelope.Fence, gaps
		return envelope.Each(func(t command.Type, body []byte) error {
			failed = f(origin{entry: e.Index, gaps: gaps}, t, body)
			return failed
		})
	})
	if failed != nil {
		return nil, failed
	}
	w.source.Gaps = w.source.Gaps[:0]
	for _, g := range gaps {
		corruption = errors.Join(corruption, g.Cause)
		w.source.Gaps = append(w.source.Gaps, salvageGap{After: g.After, Next: g.Next})
	}
	return corruption, nil
}

// scanLog collects the deletions and stream descriptions in the log. Its error describes any corruption.
func (w *salvager) scanLog() error {
	corruption, failed := w.eachEnvelope(func(at origin, t command.Type, body []byte) error {
		switch t {
		case command.Rows:
			return record.EachRowChange(body, w.noteRow)
		case command.StoreBatch:
			_ = command.EachItem(body, w.links.noteLinks) // copyLog reports a malformed command
			return nil
		case command.DeleteBatch:
			return w.noteDeletes(body)
		case command.PutStream, command.DeleteStream:
			id, description, err := command.ParseStream(body)
			if err != nil {
				return err
			}
			if t == command.DeleteStream {
				w.deletionsOf(id).upTo = at.entry
				delete(w.movedIn, id)
			} else {
				w.descriptions[id] = slices.Clone(description)
			}
			return nil
		default:
			return nil
		}
	})
	return errors.Join(corruption, failed)
}

func (w *salvager) deletionsOf(id record.StreamID) *deletion {
	if w.deleted[id] == nil {
		w.deleted[id] = &deletion{seqs: make(map[uint64]bool)}
	}
	return w.deleted[id]
}

func (w *salvager) noteDeletes(body []byte) error {
	d, err := command.ParseDeletes(body)
	if err != nil {
		return err
	}
	for _, k := range d.Keys {
		w.deletionsOf(k.Stream).seqs[k.Seq] = true
	}
	for _, r := range d.Ranges {
		at := w.deletionsOf(r.Stream)
		at.ranges = append(at.ranges, [2]uint64{r.First, r.Last})
	}
	return nil
}

// inRebuiltState reports whether a message was already copied from a rebuilt state, which may hold messages of
// entries beyond its applied index.
func (w *salvager) inRebuiltState(id record.StreamID, seq uint64) bool {
	if w.rebuilt == nil {
		return false
	}
	_, err := w.rebuilt.Message(id, seq)
	return err == nil
}

// copyLog copies the messages of the log that the state does not hold.
func (w *salvager) copyLog() error {
	_, failed := w.eachEnvelope(func(at origin, t command.Type, body []byte) error {
		if t == command.Rows {
			return record.EachRowChange(body, func(c record.RowChange) error { return w.copyRow(c, at) })
		}
		if t != command.StoreBatch {
			return nil
		}
		return command.EachItem(body, func(id record.StreamID, it *command.Item) error {
			if it.Absent || pack.IsRest(it.Body) { // an earlier entry has stored the messages of a rest
				return nil
			}
			return w.copyMessageRow(id, it.Seq, it.Body, at, func(seq uint64) bool { return !w.inRebuiltState(id, seq) })
		})
	})
	return failed
}

// copyMessageRow copies the messages of a row in the log that are not deleted and that isNew accepts.
func (w *salvager) copyMessageRow(id record.StreamID, key uint64, row []byte, at origin, isNew func(seq uint64) bool) error {
	row = w.links.resolveRow(id, key, row)
	var failed, malformed error
	copyOne := func(seq uint64, serialized []byte) bool {
		if !w.deleted[id].has(seq, at) && isNew(seq) {
			failed = w.copyLogged(id, seq, serialized, at)
		}
		return failed == nil
	}
	if !pack.Is(row) {
		copyOne(key, row)
		return failed
	}
	err := pack.Each(key, row, func(r pack.Record) bool {
		var serialized []byte
		serialized, malformed = r.AppendMessage(nil)
		return malformed == nil && copyOne(r.Seq, serialized)
	})
	err = cmp.Or(err, malformed)
	if err != nil {
		w.addProblem(fmt.Errorf("entry %d: %w", at.entry, err))
	}
	return failed
}

func (w *salvager) copyLogged(id record.StreamID, seq uint64, serialized []byte, at origin) error {
	m, err := record.ParseMessage(seq, serialized)
	if err != nil {
		w.addProblem(fmt.Errorf("entry %d: %w", at.entry, err))
		return nil
	}
	f, err := w.outputFile(id)
	if err != nil {
		return err
	}
	return f.writeMessage(&m, at)
}
