package history

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func noteKey(kind byte, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, 9), kind), seq)
}

// Reload must be called after the planned state has been rebuilt.
func (q *Queue) Reload() { q.highestNoted = getNumber(q.rows, []byte{rowkind.HighestNoted}) }

func (q *Queue) mayHaveNotes(seq uint64) bool { return q.On() && seq <= q.highestNoted }

func (q *Queue) putNote(kind byte, seq uint64, value []byte) {
	q.rows.Put(noteKey(kind, seq), value)
	if seq > q.highestNoted {
		q.highestNoted = seq
		putNumber(q.rows, []byte{rowkind.HighestNoted}, seq)
	}
}

// deleteNotes removes the notes that Describe has found for a job that has ended.
func (q *Queue) deleteNotes(info *jsapi.JobInfo) {
	if len(info.Errors) > 0 {
		q.rows.Delete(noteKey(rowkind.Errors, info.Seq))
	}
	if info.Progress != "" {
		q.rows.Delete(noteKey(rowkind.Progress, info.Seq))
	}
	if q.highestNoted != 0 && q.highestNoted < q.stream.Plan().State().FirstSeq {
		q.highestNoted = 0
		q.rows.Delete([]byte{rowkind.HighestNoted})
	}
}

// Notes returns the stored form of a job's errors, and its progress.
func (q *Queue) Notes(seq uint64) (errors, progress []byte) {
	if !q.mayHaveNotes(seq) {
		return nil, nil
	}
	errors, _ = q.rows.Get(noteKey(rowkind.Errors, seq))
	return errors, q.readProgress(seq)
}

// SetNotes gives the results of Notes to a job that has just been stored.
func (q *Queue) SetNotes(seq uint64, errors, progress []byte) {
	if len(errors) > 0 {
		q.putNote(rowkind.Errors, seq, errors)
	}
	if len(progress) > 0 {
		q.putNote(rowkind.Progress, seq, progress)
	}
}

// EndUnrecorded is End for a job that gets no record.
func (q *Queue) EndUnrecorded(info *jsapi.JobInfo, m *record.Message) {
	q.Describe(info, m)
	q.deleteNotes(info)
}

// Purge forgets the errors and progress of all jobs.
func (q *Queue) Purge() {
	if q.On() {
		q.highestNoted = 0
		q.rows.DeleteRange([]byte{rowkind.Errors}, []byte{rowkind.HighestNoted + 1})
	}
}

func (q *Queue) readProgress(seq uint64) []byte {
	value, _ := q.rows.Get(noteKey(rowkind.Progress, seq))
	return value
}

// SetProgress replaces the progress of a stored job. An empty one removes it.
func (q *Queue) SetProgress(seq uint64, progress []byte) {
	switch {
	case bytes.Equal(progress, q.readProgress(seq)):
	case len(progress) == 0:
		q.rows.Delete(noteKey(rowkind.Progress, seq))
	default:
		q.putNote(rowkind.Progress, seq, progress)
	}
}

// WithProgress returns a job as it is delivered: m itself, or a copy with its progress in a header.
func (q *Queue) WithProgress(m *record.Message) *record.Message {
	if !q.mayHaveNotes(m.Seq) {
		return m
	}
	progress := q.readProgress(m.Seq)
	if len(progress) == 0 {
		return m
	}
	return jobs.WithHeader(m, jsapi.HdrJobProgress, string(progress))
}

// fullErrorBytes is how many bytes of its latest errors a job keeps in full. Earlier errors are truncated to
// jsapi.MaxJobErrorText.
const fullErrorBytes = 32 << 10

// AddError notes a failed attempt of a stored job. Only the last jsapi.MaxJobErrors are kept.
func (q *Queue) AddError(seq uint64, reason, text string) {
	q.AddReplyError(seq, reason, &Reply{Error: text})
}

// AddReplyError is AddError for the error of a worker's reply, which may have fields.
func (q *Queue) AddReplyError(seq uint64, reason string, r *Reply) {
	var all []jsapi.JobError
	if q.mayHaveNotes(seq) {
		all = q.readErrors(seq)
	}
	now := time.Unix(0, q.stream.Group.Clock.Now())
	q.putErrors(seq, append(all, jsapi.JobError{Time: now, Reason: reason, Text: r.Error, Fields: r.Fields}))
}

// InheritErrors puts the errors of the job earlier before those of the stored job seq.
func (q *Queue) InheritErrors(seq, earlier uint64) {
	if inherited := q.readErrors(earlier); len(inherited) > 0 {
		q.putErrors(seq, append(inherited, q.readErrors(seq)...))
	}
}

func (q *Queue) putErrors(seq uint64, all []jsapi.JobError) {
	size := 0
	for i, e := range slices.Backward(all) {
		size += len(e.Text)
		if size > fullErrorBytes {
			all[i].Text = jobs.CutText(e.Text, jsapi.MaxJobErrorText)
		}
	}
	var value []byte
	for _, e := range all[max(len(all)-jsapi.MaxJobErrors, 0):] {
		value = binary.AppendUvarint(value, uint64(e.Time.UnixNano()))
		value = codec.AppendField(codec.AppendField(value, e.Reason), e.Text)
	}
	if fields := all[len(all)-1].Fields; fields != "" {
		value = append(append(value, 0), fields...) // no error has the time 0
	}
	q.putNote(rowkind.Errors, seq, value)
}

// LastError returns the latest error of a stored job. The reason is empty if it has none.
func (q *Queue) LastError(seq uint64) jsapi.JobError {
	if all := q.readErrors(seq); len(all) > 0 {
		return all[len(all)-1]
	}
	return jsapi.JobError{}
}

// readErrors returns the errors of a job, oldest first. It ignores the rest of a row that it cannot decode.
func (q *Queue) readErrors(seq uint64) (all []jsapi.JobError) {
	value, _ := q.rows.Get(noteKey(rowkind.Errors, seq))
	for r := (codec.Reader{Rest: value}); ; {
		at := r.Uvarint()
		if r.Failed {
			return all
		}
		if at == 0 && len(all) > 0 {
			all[len(all)-1].Fields = jsapi.ErrorFields(r.Rest)
			return all
		}
		all = append(all, jsapi.JobError{Time: time.Unix(0, int64(at)).UTC(), Reason: r.Text(), Text: r.Text()})
	}
}

// Abridge drops the checkpoint, the signals, the messages and the journal's lines of an info. It cuts its errors to
// jsapi.MaxJobErrorText, and drops fields above that size.
func Abridge(info *jsapi.JobInfo) {
	info.Checkpoint, info.CheckpointTruncated = nil, false
	info.Signals, info.UnreadMessages = nil, nil
	if j := info.Journal; j != nil && j.Lines != "" {
		j.Lines, j.Omitted = "", j.Entries
	}
	for i := range info.Errors {
		info.Errors[i].Text = jobs.CutText(info.Errors[i].Text, jsapi.MaxJobErrorText)
		if len(info.Errors[i].Fields) > jsapi.MaxJobErrorText {
			info.Errors[i].Fields = ""
		}
	}
}
