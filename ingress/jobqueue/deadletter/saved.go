package deadletter

import (
	"encoding/binary"

	"github.com/holdfast-mq/holdfast/ingress/jobs/labelindex"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// hdrSaved marks a letter whose job has saved state: a checkpoint, signals or earlier sequences. Its value is their
// size. They are in rows of the dead-letter stream, which a publisher cannot write and which the limits of a message do
// not bound.
const hdrSaved = jsapi.HdrDeadPrefix + "Saved"

func savedBlob(letters *plan.Stream, seq uint64) steps.Blob {
	return steps.Blob{Rows: letters.JobRows(wholeStream), Key: binary.BigEndian.AppendUint64([]byte{rowkind.Saved}, seq)}
}

func hasSaved(letter *record.Message) bool {
	_, ok := jsapi.HeaderGet(letter.Header, hdrSaved)
	return ok
}

// Index makes a dead-letter stream remove the rows of a letter with it. It must precede any change of the stream.
func Index(letters *plan.Stream) { letters.SetIndexer(savedIndex{letters}) }

// savedIndex implements plan.Indexer for a dead-letter stream.
type savedIndex struct{ letters *plan.Stream }

func (x savedIndex) labels() *labelindex.Index {
	return &labelindex.Index{Rows: x.letters.JobRows(wholeStream)}
}

// Stored implements plan.Indexer.
func (x savedIndex) Stored(m *record.Message) {
	x.labels().Add(labelindex.TagsIn(m.Header, hdrLabelTags), m.Seq)
}

// Removed implements plan.Indexer.
func (x savedIndex) Removed(m *record.Message) {
	x.labels().Remove(labelindex.TagsIn(m.Header, hdrLabelTags), m.Seq)
	if hasSaved(m) {
		savedBlob(x.letters, m.Seq).Put(nil)
	}
	if hasJournal(m) {
		stores := storesOf(x.letters)
		stores.Journals.Drop(m.Seq)
		stores.Failures.End(m.Seq, func(uint64) bool { return false })
	}
}

// Purged implements plan.Indexer.
func (x savedIndex) Purged() {
	x.letters.JobRows(wholeStream).DeleteRange([]byte{rowkind.Saved}, []byte{rowkind.Saved + 1})
	x.labels().Purge()
	stores := storesOf(x.letters)
	stores.Journals.Purge()
	stores.Failures.Purge()
}

// Seal implements plan.Indexer.
func (savedIndex) Seal() {}

// restoreSaved passes a letter's saved state to the job seq, which a redrive has just stored. It must be called before
// the letter is removed.
func (q *Queue) restoreSaved(seq uint64, letters *plan.Stream, letter *record.Message, from steps.Origin) {
	if hasSaved(letter) {
		from.Saved = savedBlob(letters, letter.Seq).Get()
	}
	q.jobs.Import(seq, letter.Seq, from)
}
