package deadletter

import (
	"encoding/binary"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A job whose ID a later job has taken must not run again, because that job does the same work. The history knows the later
// job only for its own age, which is usually shorter than that of a letter. The queue therefore has a row for each such job.
// Its value is the newest letter at the time, so the row is useless once the dead-letter stream begins after that.

const (
	// levelReusedIDs is the feature level of these rows.
	levelReusedIDs = 17
	// reusedTrim is the most rows that TrimReusedIDs deletes. It is called at each reuse of an ID.
	reusedTrim = 4
)

func reusedKey(seq uint64, id jobs.Name) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{rowkind.ReusedID}, seq), id[:]...)
}

// NoteReusedID notes that a later job has taken the ID of the job seq, which has a letter or is kept for one.
func (q *Queue) NoteReusedID(seq uint64, id jobs.Name) {
	letters := q.streams.Plan(q.stream, q.TargetName())
	if letters == nil || q.stream.Group.Features.Current() < levelReusedIDs {
		return
	}
	q.stream.Plan().JobRows(wholeStream).Put(reusedKey(seq, id), binary.AppendUvarint(nil, letters.State().LastSeq))
}

// TrimReusedIDs deletes some of the oldest rows, if their letters are gone.
func (q *Queue) TrimReusedIDs() {
	rows := q.stream.Plan().JobRows(wholeStream)
	for range reusedTrim {
		key, value, ok := rows.Seek([]byte{rowkind.ReusedID}, []byte{rowkind.ReusedID + 1})
		if newest, _ := binary.Uvarint(value); !ok || q.mayHaveLettersUpTo(newest) {
			return
		}
		rows.Delete(key)
	}
}

func (q *Queue) mayHaveLettersUpTo(seq uint64) bool {
	letters := q.streams.Plan(q.stream, q.TargetName())
	if letters == nil {
		_, exists := q.streams.Find(q.stream, q.TargetName())
		return exists
	}
	return letters.State().Messages > 0 && letters.State().FirstSeq <= seq
}

// EraseReusedID deletes the row of an erased job, if it has one.
func (q *Queue) EraseReusedID(seq uint64, id jobs.Name) {
	rows, key := q.stream.Plan().JobRows(wholeStream), reusedKey(seq, id)
	if _, ok := rows.Get(key); ok {
		rows.Delete(key)
	}
}

// hasLostID reports whether another job has taken the ID of the job seq.
func (q *Queue) hasLostID(seq uint64, job *record.Message) bool {
	id, holder := q.jobs.HolderOfID(job)
	if id == (jobs.Name{}) {
		return false
	}
	_, reused := q.stream.Plan().JobRows(wholeStream).Get(reusedKey(seq, id))
	return reused || (holder != 0 && holder != seq)
}
