package history

import (
	"encoding/binary"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// An idRow is the value of a row of the kind rowkind.HistoryByID.
type idRow struct {
	seq    uint64            // of the last recorded job with the ID
	tenant erasure.TenantTag // 0 if it has none, or release 0.9.0 has recorded it

	// The rest is set only if the ID is retained.
	ended   int64
	state   jsapi.JobState
	subject uint32 // see hashSubject
}

// The byte after the sequence has idHasTenant, and above it the position of the state in idStates.
const idHasTenant = 1

func idStates() []jsapi.JobState {
	return []jsapi.JobState{"", jsapi.JobDone, jsapi.JobDead, jsapi.JobCancelled}
}

func (r idRow) isRetained() bool { return r.state != "" }

// withOutcome returns the row that retains the ID of a record, which has a subject and a time.
func (r idRow) withOutcome(recordSubject string, ended int64) idRow {
	state, subject, _ := strings.Cut(recordSubject, ".")
	r.ended, r.state, r.subject = ended, jsapi.JobState(state), hashSubject(subject)
	return r
}

func hashSubject(subject string) uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(subject)) // it cannot fail
	return h.Sum32()
}

func (r idRow) encode() []byte {
	const maxSize = binary.MaxVarintLen64 + 1 + 8 + 8 + 4
	b := binary.AppendUvarint(make([]byte, 0, maxSize), r.seq)
	flags := byte(slices.Index(idStates(), r.state)) << 1
	if r.tenant == 0 {
		b = append(b, flags)
	} else {
		b = binary.BigEndian.AppendUint64(append(b, flags|idHasTenant), uint64(r.tenant))
	}
	if r.isRetained() {
		b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(r.ended)), r.subject)
	}
	return b
}

// decodeIDRow also reads a value that has only the sequence. It returns the zero idRow for an empty one.
func decodeIDRow(value []byte) (r idRow) {
	reader := codec.Reader{Rest: value}
	r.seq = reader.Uvarint()
	flags := reader.BigEndian(1)
	if flags&idHasTenant != 0 {
		r.tenant = erasure.TenantTag(reader.BigEndian(8))
	}
	r.state = idStates()[flags>>1&3]
	r.ended = int64(reader.BigEndian(8))
	r.subject = uint32(reader.BigEndian(4))
	return r
}
