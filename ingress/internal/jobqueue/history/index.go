package history

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// hdrReference is the header from which the rows of a record are derived, so that its body need not be parsed.
const hdrReference = "Holdfast-Job"

// The first byte of the key of a history stream's row.
const (
	kindBySeq   = iota + 1 // the sequence of a job's record
	kindByID               // the sequence of the last recorded job with an ID
	kindEvicted            // how many records were removed early, when last, and why
	kindLatest             // the sequence of the last recorded job that redrives have made of a job
)

// reference identifies the job of a record.
type reference struct {
	queue record.StreamID
	seq   uint64
	id    jobs.Name // zero for none
	// earlier are the job's sequences before its redrives.
	earlier []uint64
}

// header returns the header block of the record.
func (r reference) header() []byte {
	const typical = len(jsapi.HeaderVersion+hdrReference) + 64
	h := append(make([]byte, 0, typical), jsapi.HeaderVersion+hdrReference+": "...)
	h = strconv.AppendUint(h, uint64(r.queue), 10)
	h = strconv.AppendUint(append(h, '.'), r.seq, 10)
	if r.id != (jobs.Name{}) {
		h = hex.AppendEncode(append(h, '.'), r.id[:])
	}
	for _, was := range r.earlier {
		h = strconv.AppendUint(append(h, ','), was, 10)
	}
	return append(h, "\r\n\r\n"...)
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

func (r reference) seqKey() []byte { return binary.BigEndian.AppendUint64(r.key(kindBySeq), r.seq) }

func (r reference) idKey() []byte { return append(r.key(kindByID), r.id[:]...) }

func (r reference) latestKey(was uint64) []byte {
	return binary.BigEndian.AppendUint64(r.key(kindLatest), was)
}

// recordOf returns the planned record of a job, or nil.
func recordOf(s *plan.Stream, queue record.StreamID, seq uint64) *record.Message {
	if at := getNumber(s.JobRows(0), reference{queue: queue, seq: seq}.seqKey()); at != 0 {
		return s.Planned(at)
	}
	return nil
}

// Index makes a history stream keep the rows that find its records. It must precede any change of the stream.
func Index(s *plan.Stream) {
	x := new(index)
	s.SetIndexer(x)
	x.rows = s.JobRows(0)
	x.rows.Filter(kindByID)
}

// index implements plan.Indexer for a history stream.
type index struct{ rows *plan.JobRows }

// Stored implements plan.Indexer.
func (x *index) Stored(m *record.Message) {
	r := referenceOf(m)
	putNumber(x.rows, r.seqKey(), m.Seq)
	if r.id != (jobs.Name{}) {
		putNumber(x.rows, r.idKey(), r.seq)
	}
	for _, was := range r.earlier {
		putNumber(x.rows, r.latestKey(was), r.seq)
	}
}

// Removed implements plan.Indexer. A later record may have taken over a row: the ID of a redriven job, or both rows of
// a dead one (see Queue.Finish).
func (x *index) Removed(m *record.Message) {
	r := referenceOf(m)
	if strings.HasPrefix(m.Subject, string(jsapi.JobDead)) && getNumber(x.rows, r.seqKey()) != m.Seq {
		return
	}
	x.rows.Delete(r.seqKey())
	if r.id != (jobs.Name{}) && getNumber(x.rows, r.idKey()) == r.seq {
		x.rows.Delete(r.idKey())
	}
	for _, was := range r.earlier {
		if getNumber(x.rows, r.latestKey(was)) == r.seq {
			x.rows.Delete(r.latestKey(was))
		}
	}
}

// Purged implements plan.Indexer.
func (x *index) Purged() { x.rows.DeleteRange([]byte{kindBySeq}, []byte{kindLatest + 1}) }

// Seal implements plan.Indexer.
func (*index) Seal() {}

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
