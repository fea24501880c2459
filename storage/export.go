package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file copies all rows of a state out for a backup (ExportRows), and into a new store for a restore (ImportRows).

// importFile is the table that ImportRows is writing, in the group's directory.
const importFile = "import.sst"

// Open opens the checkpoint for reading, with small caches of its own. The result does not depend on the source store.
// It must be closed before the checkpoint.
func (c *Checkpoint) Open() (*Store, error) {
	ignore := func(error) {} // the read that finds corruption also returns it
	return Open(Config{FS: c.store.fs, Dir: c.store.cfg.Dir, DB: c.name, ReadOnly: true, Damaged: ignore, Fatal: ignore})
}

// IsMessageRow reports whether a key of ExportRows is that of a message.
func IsMessageRow(key []byte) bool { return len(key) == messageKeySize && key[0] == prefixMessage }

// ExportRows calls f for every row in key order, except those that describe the replica itself: its format, position and
// configuration. Key and value are valid during the call. An error of f ends the export and is returned unchanged.
func (s *Store) ExportRows(f func(key, value []byte) error) error {
	var failed error
	err := s.withHandle(func(h *handle) error {
		return h.scan([]byte{prefixStore + 1}, []byte{0xff}, func(it *pebble.Iterator) (bool, error) {
			value, err := it.ValueAndErr()
			if err != nil {
				return false, err
			}
			failed = f(it.Key(), value)
			return failed == nil, nil
		})
	})
	if failed != nil {
		return failed
	}
	return err
}

// ExportStreams is ExportRows without the rows of some streams, and without the sweeps of stream 0, which describe the
// group's stream moves.
func (s *Store) ExportStreams(omit []record.StreamID, f func(key, value []byte) error) error {
	omit = slices.Sorted(slices.Values(omit))
	return s.ExportRows(func(key, value []byte) error {
		stream := rowStream(key)
		isSweepRow := stream == 0 && key[0] == prefixSweep
		if _, omitted := slices.BinarySearch(omit, stream); omitted || isSweepRow {
			return nil
		}
		return f(key, value)
	})
}

// ImportRows fills an empty store with the rows of an ExportRows. The function rows must call put for each, in the
// exported order. The import writes finished tables, so it needs neither a memtable nor compactions. The rows are
// durable when it returns.
func (s *Store) ImportRows(ctx context.Context, rows func(put func(key, value []byte) error) error) error {
	if err := s.checkWritable(); err != nil {
		return err
	}
	return s.withHandle(func(h *handle) error {
		options := s.pebbleOptions(h, modeOpen)
		options.EnsureDefaults()
		t := &tableImport{
			fs: s.fs, db: h.db, path: s.fs.PathJoin(s.cfg.Dir, importFile), limit: s.cfg.MemTableSize,
			options: options.MakeWriterOptions(len(options.Levels)-1, h.db.TableFormat()),
		}
		err := rows(func(key, value []byte) error { return t.addRow(ctx, key, value) })
		if err == nil {
			return cmp.Or(t.ingestTable(ctx), s.checkFailed()) // see manifestFS
		}
		if t.writer != nil {
			_ = t.writer.Close() // the import has failed already
		}
		return err
	})
}

// RewriteDescriptions wraps a put function for the rows of an ExportRows. The wrapper replaces each stream's description
// with the result of rewrite, and passes all other rows unchanged.
func RewriteDescriptions(
	put func(key, value []byte) error, rewrite func(description []byte, state record.StreamState) ([]byte, error),
) func(key, value []byte) error {
	var description []byte // its row directly precedes the row of the stream's state
	return func(key, value []byte) error {
		if len(key) != streamKeySize || key[0] != prefixStream {
			return put(key, value)
		}
		if key[streamKeySize-1] == partDescription {
			description = append(description[:0], value...)
			return nil
		}
		state, err := record.ParseStreamState(value)
		if err == nil {
			description, err = rewrite(description, state)
		}
		if err != nil {
			return fmt.Errorf("stream %d: %w", keyStream(key), err)
		}
		return errors.Join(put(streamKey(nil, keyStream(key), partDescription), description), put(key, value))
	}
}

// tableImport writes sorted rows to one table after another, and moves each into a database.
type tableImport struct {
	fs          FS
	db          *pebble.DB
	path        string
	options     sstable.WriterOptions
	writer      *sstable.Writer // nil between tables
	size, limit int
}

func (t *tableImport) addRow(ctx context.Context, key, value []byte) error {
	if len(key) == 0 || key[0] <= prefixStore {
		return fmt.Errorf("%w: cannot import the row %q", record.ErrFormat, key)
	}
	if t.writer == nil {
		f, err := t.fs.Create(t.path, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		t.writer, t.size = sstable.NewWriter(objstorageprovider.NewFileWritable(f), t.options), 0
	}
	if err := t.writer.Set(key, value); err != nil {
		return err
	}
	t.size += len(key) + len(value)
	if t.size >= t.limit {
		return t.ingestTable(ctx)
	}
	return nil
}

func (t *tableImport) ingestTable(ctx context.Context) error {
	if t.writer == nil {
		return nil
	}
	err := t.writer.Close() // it syncs the file
	t.writer = nil
	if err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", t.path, err), t.fs.Remove(t.path))
	}
	return t.db.Ingest(ctx, []string{t.path})
}
