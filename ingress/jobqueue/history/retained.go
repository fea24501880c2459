package history

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

const (
	// levelRetainedIDs is the feature level from which IDs are retained. An earlier leader would never free them.
	levelRetainedIDs = 17
	// A pass begins once the oldest ID has been expired for one part in passesPerAge of the history's age.
	passesPerAge = 4
	// passStep bounds the rows that one envelope visits.
	passStep = 512
)

// retainedIDs are the IDs whose records a limit or low space has removed before the history's max_age. Each keeps its row,
// which gains the outcome and the time of the job's end, so retaining an ID costs no more than freeing it.
//
// A lookup ignores an ID that has expired. The rows are not ordered by time, so passes over all of them delete those,
// one step in each envelope that changes the history.
//
// The erasure of a tenant leaves one more such row, with the time up to which the tenant's IDs are free.
type retainedIDs struct {
	stream  *leader.Stream // nil while a restore fills the history
	planned *plan.Stream
	rows    *plan.JobRows

	// The value of the row rowkind.HistoryRetained.
	newest int64  // no ID has a later time; 0 if there is none
	oldest int64  // no ID has an earlier time, except those that the running pass has not reached
	next   []byte // the key at which that pass continues, or empty

	loaded, changed bool
}

// reset discards what is in memory.
func (t *retainedIDs) reset() { *t = retainedIDs{stream: t.stream, planned: t.planned, rows: t.rows} }

func (t *retainedIDs) load() {
	if t.loaded {
		return
	}
	value, _ := t.rows.Get([]byte{rowkind.HistoryRetained})
	reader := codec.Reader{Rest: value}
	t.newest, t.oldest = int64(reader.Uvarint()), int64(reader.Uvarint())
	t.next = bytes.Clone(reader.Rest)
	t.loaded = true
}

func (t *retainedIDs) isEmpty() bool {
	t.load()
	return t.newest == 0
}

// isSupported reports whether the cluster allows retained IDs.
func (t *retainedIDs) isSupported() bool {
	return t.stream != nil && t.stream.Group.Features.Current() >= levelRetainedIDs
}

func (t *retainedIDs) maxAge() int64 {
	if t.stream == nil {
		return 0
	}
	return int64(t.stream.Config().MaxAge)
}

// isOlderThan reports whether an age, unless that is 0, has passed since a time.
func (t *retainedIDs) isOlderThan(ended, age int64) bool {
	return age > 0 && jsapi.After(t.planned.Timeline().Shift(ended), age) <= t.stream.Group.Clock.Now()
}

// put stores a row that is retained.
func (t *retainedIDs) put(key []byte, row idRow) {
	if t.isEmpty() {
		t.oldest = row.ended
	}
	t.newest, t.oldest = max(t.newest, row.ended), min(t.oldest, row.ended)
	t.changed = true
	t.rows.Put(key, row.encode())
}

// get returns the row of an ID, which is zero if the ID is free.
func (t *retainedIDs) get(r reference) idRow {
	row := readIDRow(t.rows, r.idKey())
	if !row.isRetained() {
		return row
	}
	isErased := row.tenant != 0 && readIDRow(t.rows, erasedKey(r, row.tenant)).ended >= row.ended
	if isErased || t.isOlderThan(row.ended, t.maxAge()) {
		return idRow{}
	}
	return row
}

func readIDRow(rows *plan.JobRows, key []byte) idRow {
	value, _ := rows.Get(key)
	return decodeIDRow(value)
}

// erasedKey returns the key of the row that the erasure of a tenant leaves, in the queue of r.
func erasedKey(r reference, tenant erasure.TenantTag) []byte {
	clear(r.id[:])
	binary.BigEndian.PutUint64(r.id[:], uint64(tenant))
	return r.idKey()
}

// freeTenant frees the retained IDs of a tenant.
func (t *retainedIDs) freeTenant(r reference, tenant erasure.TenantTag) {
	if !t.isEmpty() {
		t.put(erasedKey(r, tenant), idRow{ended: t.newest, state: jsapi.JobCancelled})
	}
}

// seal ends an envelope: it deletes some IDs that have expired, and writes the row rowkind.HistoryRetained.
func (t *retainedIDs) seal() {
	if t.isEmpty() {
		return
	}
	age := t.maxAge()
	switch {
	case age == 0 || !t.stream.Group.AgesTrusted():
	case t.planned.State().Messages == 0 && t.isOlderThan(t.newest, age): // no further envelope may come
		t.rows.DeleteRange([]byte{rowkind.HistoryByID}, []byte{rowkind.HistoryByID + 1})
		t.newest = 0
	case len(t.next) > 0:
		t.continuePass(age)
	case t.isOlderThan(t.oldest, jsapi.After(age, age/passesPerAge)):
		t.next, t.oldest = []byte{rowkind.HistoryByID}, math.MaxInt64
		t.continuePass(age)
	}
	if t.newest == 0 {
		t.rows.Delete([]byte{rowkind.HistoryRetained})
		t.reset()
	} else if t.changed {
		times := codec.AppendUvarints(nil, uint64(t.newest), uint64(t.oldest))
		t.rows.Put([]byte{rowkind.HistoryRetained}, append(times, t.next...))
		t.changed = false
	}
}

func (t *retainedIDs) continuePass(age int64) {
	end := []byte{rowkind.HistoryByID + 1}
	t.next = t.rows.Scan(t.next, end, passStep, func(key, value []byte) {
		switch row := decodeIDRow(value); {
		case !row.isRetained():
		case t.isOlderThan(row.ended, age):
			t.rows.Delete(key)
		default:
			t.oldest = min(t.oldest, row.ended)
		}
	})
	t.changed = true
	if !bytes.Equal(t.next, end) {
		return
	}
	t.next = nil
	if t.oldest == math.MaxInt64 {
		t.newest = 0
	}
}
