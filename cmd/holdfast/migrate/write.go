package migrate

import (
	"context"
	"encoding/base64"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// batchBytes bounds a request, so that the target's other streams do not wait long for it.
	batchBytes = 512 << 10
	// requestOverhead and messageOverhead bound the JSON around the messages, and around the fields of one.
	requestOverhead = 512
	messageOverhead = 128
	// maxEscape is the most bytes that JSON needs for one byte of a subject.
	maxEscape = 6
)

// writer sends the messages of one stream to the target in batches.
type writer struct {
	to      *server
	subject string
	source  string
	after   uint64 // the last sequence that the target has
	batch   []*jsapi.StoredMsg
	bytes   int
}

func encodedSize(m *jsapi.StoredMsg) int {
	return messageOverhead + maxEscape*len(m.Subject) + base64.StdEncoding.EncodedLen(len(m.Header)+len(m.Data))
}

// maxBatchBytes is how many bytes the messages of one request may take.
func (w *writer) maxBatchBytes() int {
	return max(min(int(w.to.nc.MaxPayload()), batchBytes)-requestOverhead, 4)
}

// addMessage queues a message, after sending the batch if it does not fit in.
func (w *writer) addMessage(ctx context.Context, m *jsapi.StoredMsg) error {
	size := encodedSize(m)
	if len(w.batch) > 0 && (len(w.batch) == jsapi.MaxImportBatch || w.bytes+size > w.maxBatchBytes() ||
		m.Sequence-w.batch[0].Sequence >= jsapi.MaxImportSpan) {
		if err := w.flushBatch(ctx); err != nil {
			return err
		}
	}
	w.batch, w.bytes = append(w.batch, m), w.bytes+size
	return nil
}

// flushBatch sends the batch and waits until it is committed.
func (w *writer) flushBatch(ctx context.Context) error {
	if len(w.batch) == 0 {
		return nil
	}
	requests := []*jsapi.ImportRequest{{Source: w.source, After: w.after, Messages: w.batch}}
	if w.bytes > w.maxBatchBytes() {
		requests = w.splitMessage(*w.batch[0])
	}
	err := w.to.retryRequest(ctx, func() error {
		for _, req := range requests {
			if _, err := callOnce[jsapi.Response](ctx, w.to, w.subject, req); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		w.after = w.batch[len(w.batch)-1].Sequence
		w.batch = nil
		w.bytes = 0
	}
	return err
}

// splitMessage returns the requests for a message that is too large for one.
func (w *writer) splitMessage(m jsapi.StoredMsg) (requests []*jsapi.ImportRequest) {
	offset := 0
	for len(m.Data) > 0 {
		n := min(len(m.Data), base64.StdEncoding.DecodedLen(w.maxBatchBytes()))
		part := &jsapi.ImportPart{Seq: m.Sequence, Offset: offset, Data: m.Data[:n]}
		requests = append(requests, &jsapi.ImportRequest{Source: w.source, Part: part})
		m.Data, offset = m.Data[n:], offset+n
	}
	last := &jsapi.ImportRequest{Source: w.source, After: w.after, Messages: []*jsapi.StoredMsg{&m}, PartBytes: offset}
	return append(requests, last)
}
