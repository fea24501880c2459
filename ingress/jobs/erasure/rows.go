package erasure

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"maps"
	"net/url"
	"slices"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// RowPrefix begins the keys of all rows with marks.
const RowPrefix = "erased/"

const (
	// maxPerRow bounds a row, which then loses its oldest mark. A queue has 256 rows for tenants, and 256 for jobs.
	maxPerRow = 1024
	// rowsPerWrite keeps a write below 512 KiB.
	rowsPerWrite = 16
	markSize     = len(Key{}) + 8
)

// Prefix returns the start of the keys of a queue's rows.
func Prefix(account, queue string) string {
	return RowPrefix + url.PathEscape(account) + "/" + url.PathEscape(queue) + "/"
}

// AddRow adds the marks in the value of a row.
func (m Marks) AddRow(value []byte) {
	for ; len(value) >= markSize; value = value[markSize:] {
		key := Key(value)
		m[key] = max(m[key], int64(binary.BigEndian.Uint64(value[len(key):])))
	}
}

// Encode returns the marks in the form that AddRow reads.
func (m Marks) Encode() (value []byte) {
	byTime := func(a, b Key) int { return cmp.Or(cmp.Compare(m[a], m[b]), bytes.Compare(a[:], b[:])) }
	for _, key := range slices.SortedFunc(maps.Keys(m), byTime) {
		value = binary.BigEndian.AppendUint64(append(value, key[:]...), uint64(m[key]))
	}
	return value
}

// Rows is the metadata group.
type Rows interface {
	Get(key string) (record.MetaRow, bool)
	Scan(prefix string, f func(record.MetaRow) bool)
	Write(ctx context.Context, conds []record.MetaCond, writes []record.MetaWrite) error
}

// Read returns the marks of a queue.
func Read(rows Rows, account, queue string) Marks {
	marks := make(Marks)
	rows.Scan(Prefix(account, queue), func(row record.MetaRow) bool {
		marks.AddRow(row.Value)
		return true
	})
	return marks
}

// Store adds marks to those of a queue. It writes only the rows that change.
func Store(ctx context.Context, rows Rows, account, queue string, marks Marks) error {
	buckets := make(map[string]Marks)
	for key, at := range marks {
		name := Prefix(account, queue) + hex.EncodeToString(key[:2])
		if buckets[name] == nil {
			buckets[name] = make(Marks)
		}
		buckets[name][key] = at
	}
	for names := range slices.Chunk(slices.Collect(maps.Keys(buckets)), rowsPerWrite) {
		err := record.ErrConflict
		for errors.Is(err, record.ErrConflict) && ctx.Err() == nil {
			err = addToRows(ctx, rows, names, buckets)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func addToRows(ctx context.Context, rows Rows, names []string, added map[string]Marks) error {
	var conds []record.MetaCond
	var writes []record.MetaWrite
	for _, name := range names {
		old, _ := rows.Get(name)
		merged := maps.Clone(added[name])
		merged.AddRow(old.Value)
		value := merged.Encode()
		value = value[max(len(value)-maxPerRow*markSize, 0):]
		if !bytes.Equal(value, old.Value) {
			conds = append(conds, record.MetaCond{Key: name, Version: old.Version})
			writes = append(writes, record.MetaWrite{Key: name, Value: value})
		}
	}
	if len(writes) == 0 {
		return nil
	}
	return rows.Write(ctx, conds, writes)
}
