package backup

import (
	"encoding/binary"
	"io"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/outcome"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// readLetters lists the jobs of the queue's dead letters. It needs a pass of its own, because a backup has the messages of
// a stream before the description that names its queue.
func (q *foundQueue) readLetters(backup io.Reader) error {
	r, err := archive.NewReader(backup)
	if err != nil {
		return err
	}
	if err := r.ReadGroup(func(_, _ []byte) error { return nil }); err != nil { // the metadata group
		return err
	}
	return r.ReadAll(func(key, value []byte) error {
		if id, _ := storage.ClassifyRow(key); id != q.letterStream || !storage.IsMessageRow(key) {
			return nil
		}
		m, err := record.ParseMessage(binary.BigEndian.Uint64(key[len(key)-8:]), value)
		if job, found := jobOfLetter(m.Header); err == nil && found {
			q.letters = append(q.letters, savedJob{Job: job})
		}
		return err
	})
}

// jobOfLetter returns false for a message that the server has not written.
func jobOfLetter(header []byte) (_ outcome.Job, found bool) {
	seqText, _ := jsapi.HeaderGet(header, jsapi.HdrDeadSequence)
	timeText, _ := jsapi.HeaderGet(header, jsapi.HdrDeadPublished)
	seq, errSeq := strconv.ParseUint(string(seqText), 10, 64)
	published, errTime := time.Parse(time.RFC3339Nano, string(timeText))
	return outcome.Job{Seq: seq, Published: published.UnixNano()}, errSeq == nil && errTime == nil && seq != 0
}
