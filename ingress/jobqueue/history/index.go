package history

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/labelindex"
	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// hdrReference is the header from which the rows of a record are derived, so that its body need not be parsed.
const hdrReference = "Holdfast-Job"

// hdrLabelTags has the labelindex.Tags of a record.
const hdrLabelTags = "Holdfast-Job-Tags"

// reference identifies the job of a record.
type reference struct {
	queue record.StreamID
	seq   uint64
	id    jobs.Name // zero for none
	// earlier are the job's sequences before its redrives.
	earlier []uint64
	// tags are only written; labelindex.TagsIn reads them.
	tags labelindex.Tags
	// receipts identify the job's messages and requests. Unlike the other fields, they are in the record's payload.
	receipts mailbox.Receipts
	// payloadIn is the stream of the message that the record may link to, or 0. It is not stored.
	payloadIn record.StreamID
}

// writeHeader writes the header block of the record.
func (r reference) writeHeader(w *pack.Writer) {
	w.Literal(jsapi.HeaderVersion + hdrReference + ": ")
	w.Number(uint64(r.queue))
	w.Literal(".")
	w.Number(r.seq)
	if r.id != (jobs.Name{}) {
		w.Literal(".")
		w.Text(hex.EncodeToString(r.id[:]))
	}
	for _, was := range r.earlier {
		w.Literal(",")
		w.Number(was)
	}
	if r.tags != nil {
		w.Literal("\r\n" + hdrLabelTags + ": ")
		w.Text(r.tags.String())
	}
	w.Literal("\r\n\r\n")
}

// referenceOf reads the header of a record. Only Queue writes to a history stream, so the header is valid.
func referenceOf(m *record.Message) reference {
	value, _ := jsapi.HeaderGet(m.Header, hdrReference)
	value, earlier, _ := bytes.Cut(value, []byte(","))
	queue, value, _ := bytes.Cut(value, []byte("."))
	seq, id, _ := bytes.Cut(value, []byte("."))
	var r reference
	n, _ := strconv.ParseUint(string(queue), 10, 32)
	r.queue = record.StreamID(n)
	r.seq, _ = strconv.ParseUint(string(seq), 10, 64)
	if len(id) == hex.EncodedLen(len(r.id)) {
		_, _ = hex.Decode(r.id[:], id)
	}
	for len(earlier) > 0 {
		seq, earlier, _ = bytes.Cut(earlier, []byte(","))
		n, _ = strconv.ParseUint(string(seq), 10, 64)
		r.earlier = append(r.earlier, n)
	}
	return r
}

func (r reference) key(kind byte) []byte {
	return binary.BigEndian.AppendUint32(append(make([]byte, 0, 24), kind), uint32(r.queue))
}

func (r reference) seqKey() []byte {
	return binary.BigEndian.AppendUint64(r.key(rowkind.HistoryBySeq), r.seq)
}

func (r reference) idKey() []byte { return append(r.key(rowkind.HistoryByID), r.id[:]...) }

func (r reference) latestKey(was uint64) []byte {
	return binary.BigEndian.AppendUint64(r.key(rowkind.HistoryLatest), was)
}

// recordOf returns the planned record of a job, or nil.
func recordOf(s *plan.Stream, queue record.StreamID, seq uint64) *record.Message {
	return s.Planned(findRecord(s, queue, seq))
}

// findRecord is index.findRecord for a history stream.
func findRecord(s *plan.Stream, queue record.StreamID, seq uint64) uint64 {
	if x, ok := s.Indexer().(*index); ok {
		return x.findRecord(reference{queue: queue, seq: seq})
	}
	return 0
}

// Index makes a history stream keep the rows that find its records. It must precede any change of the stream. st is the
// stream whose plan is s, or nil during a restore.
func Index(s *plan.Stream, st *leader.Stream) {
	if x, ok := s.Indexer().(*index); ok {
		x.retained.stream = cmp.Or(st, x.retained.stream)
		return
	}
	x := &index{planned: s}
	s.UsePacks()
	s.SetIndexer(x)
	x.rows = s.JobRows(0)
	x.rows.Filter(rowkind.HistoryByID)
	x.labels.Rows = x.rows
	x.packed, x.tenants = segments{planned: s, rows: x.rows}, tenants{planned: s, rows: x.rows}
	x.retained = retainedIDs{stream: st, planned: s, rows: x.rows}
}

// Rebuilt must be called for every loaded stream when the planned state has been discarded. s may be nil.
func Rebuilt(s *plan.Stream) {
	if s == nil {
		return
	}
	if x, ok := s.Indexer().(*index); ok {
		x.reset()
	}
}

// index implements plan.Indexer for a history stream.
type index struct {
	planned  *plan.Stream
	rows     *plan.JobRows
	labels   labelindex.Index
	packed   segments
	tenants  tenants
	retained retainedIDs
	progress progress
}

// reset discards what is in memory.
func (x *index) reset() {
	x.labels.Reload()
	x.packed.reset()
	x.tenants.reset()
	x.retained.reset()
	x.progress = progress{}
}

// isPacked reports whether a record that is passed to the Indexer is packed. Such a record comes without its payload.
func isPacked(m *record.Message) bool { return len(m.Payload) == 0 }

// findRecord returns the sequence of a job's latest record, which may have been removed, or 0.
func (x *index) findRecord(r reference) uint64 {
	if at := x.packed.findRecord(r.queue, r.seq); at != 0 {
		return at
	}
	return getNumber(x.rows, r.seqKey())
}

// Stored implements plan.Indexer.
func (x *index) Stored(m *record.Message) {
	x.progress.resized(x.planned, m.Seq)
	x.labels.Add(labelindex.TagsIn(m.Header, hdrLabelTags), m.Seq)
	r := referenceOf(m)
	if isPacked(m) {
		x.packed.addRecord(r.queue, r.seq, m.Seq)
	} else {
		putNumber(x.rows, r.seqKey(), m.Seq)
	}
	if r.id != (jobs.Name{}) {
		putNumber(x.rows, r.idKey(), r.seq)
	}
	for _, was := range r.earlier {
		putNumber(x.rows, r.latestKey(was), r.seq)
	}
}

// noteTenant is called after a record was stored, because a packed one reaches Stored without its tenant.
func (x *index) noteTenant(r reference, info *jsapi.JobInfo) {
	if info.Tenant == "" || info.ID+info.MsgID == "" {
		return
	}
	x.tenants.add(info.Tenant)
	if r.id != (jobs.Name{}) {
		row := readIDRow(x.rows, r.idKey())
		row.tenant = erasure.TagOf(info.Tenant)
		x.rows.Put(r.idKey(), row.encode())
	}
}

// Removed implements plan.Indexer. It frees the record's ID.
func (x *index) Removed(m *record.Message) {
	if key, _ := x.removeRecord(m); key != nil {
		x.rows.Delete(key)
	}
}

// Evicted implements plan.EvictionIndexer. Without a max_age, only the limits say how long an ID is taken.
func (x *index) Evicted(m *record.Message) {
	if x.retained.isSupported() && x.retained.maxAge() > 0 {
		x.removeRetainingID(m)
	} else {
		x.Removed(m)
	}
}

// removeRetainingID is Removed for a record whose ID stays taken.
func (x *index) removeRetainingID(m *record.Message) {
	if key, row := x.removeRecord(m); key != nil {
		x.retained.put(key, row.withOutcome(m.Subject, m.Time))
	}
}

// removeRecord deletes the rows that still point to a removed record, except that of its ID, which it returns. A later
// record may have taken over the ID row of a redriven job, or all rows of a job that a late ack has finished (see
// Queue.Finish). idKey is then nil.
func (x *index) removeRecord(m *record.Message) (idKey []byte, _ idRow) {
	x.progress.resized(x.planned, m.Seq)
	x.labels.Remove(labelindex.TagsIn(m.Header, hdrLabelTags), m.Seq)
	r, done := referenceOf(m), strings.HasPrefix(m.Subject, string(jsapi.JobDone))
	named := r.id != (jobs.Name{}) || len(r.earlier) > 0
	replaced := named && !done && x.findRecord(r) != m.Seq
	if isPacked(m) {
		x.packed.noteRemoved(m.Seq)
	} else if done || getNumber(x.rows, r.seqKey()) == m.Seq {
		x.rows.Delete(r.seqKey())
	}
	if replaced {
		return nil, idRow{}
	}
	for _, was := range r.earlier {
		if getNumber(x.rows, r.latestKey(was)) == r.seq {
			x.rows.Delete(r.latestKey(was))
		}
	}
	if r.id != (jobs.Name{}) {
		key := r.idKey()
		if row := readIDRow(x.rows, key); row.seq == r.seq {
			return key, row
		}
	}
	return nil, idRow{}
}

// Purged implements plan.Indexer.
func (x *index) Purged() {
	x.rows.DeleteRange([]byte{rowkind.HistoryBySeq}, []byte{rowkind.HistoryRetained + 1})
	x.labels.Purge()
	x.reset()
}

// Seal implements plan.Indexer.
func (x *index) Seal() {
	x.packed.seal()
	x.retained.seal()
	if x.planned.State().Messages == 0 { // segments.seal has deleted the tenants' rows too
		x.tenants.reset()
	}
}

// getNumber returns the value of a row, or 0 if there is none.
func getNumber(rows *plan.JobRows, key []byte) uint64 {
	value, _ := rows.Get(key)
	n, _ := binary.Uvarint(value)
	return n
}

func putNumber(rows *plan.JobRows, key []byte, n uint64) {
	var buf [binary.MaxVarintLen64]byte
	rows.Put(key, binary.AppendUvarint(buf[:0], n))
}
