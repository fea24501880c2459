package deadletter

import (
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Adopt copies the letter m of a replaced queue, with its saved state, to the next sequence of the restored dead-letter
// stream. Both streams have an Index. numbers returns the translation for a job that was published at some time.
// It returns the size of the copy.
func Adopt(to, from *plan.Stream, m *record.Message, numbers func(time.Time) restored.Numbers) (size int) {
	published, _ := time.Parse(time.RFC3339Nano, headerText(m.Header, jsapi.HdrDeadPublished)) // the server wrote it
	n, header := numbers(published), m.Header
	for _, name := range []string{jsapi.HdrDeadSequence, hdrFailure} {
		if seq := headerNumber(header, name); n.Job(seq) != seq {
			header = jsapi.HeaderSet(header, name, strconv.FormatUint(n.Job(seq), 10))
		}
	}
	letter := to.Store(m.Subject, header, m.Payload, "").Seq
	size = len(header) + len(m.Payload)
	if hasSaved(m) {
		saved := savedBlob(from, m.Seq).Get()
		savedBlob(to, letter).Put(saved)
		size += len(saved)
	}
	if hasJournal(m) {
		source, target := storesOf(from), storesOf(to)
		size += int(source.Journals.CopyTo(target.Journals, m.Seq, letter))
		size += int(source.Failures.CopyTo(target.Failures, m.Seq, letter))
	}
	if hasSaved(m) || hasJournal(m) {
		to.JobRows(wholeStream).Delete([]byte{rowkind.SavedSize}) // so that the leader counts the saved state again
	}
	return size
}
