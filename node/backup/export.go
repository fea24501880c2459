package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// pageBytes is the size at which a page ends. Pages share a connection with Raft's heartbeats.
const pageBytes = 256 << 10

// An export turns a checkpoint into two series of pages: its streams, and then its rows. A page holds whole pairs of a key
// and a value, each a uvarint length and that many bytes.
type export struct {
	token    string
	isBase   bool      // see request.Base
	pressure int       // the diskPressure at the start
	used     time.Time // guarded by holder.mu

	files atomic.Pointer[storage.Checkpoint] // nil unless they are on disk

	cancel  context.CancelCauseFunc
	failure func() error  // the cause given to cancel, or nil
	done    chan struct{} // closed when the checkpoint is removed
	pages   chan []byte
	omit    chan []record.StreamID

	mu   sync.Mutex // guards what follows
	next uint64     // the number of the next page in pages
	last []byte     // the page before it
}

func newExport(token string, cancel context.CancelCauseFunc, failure func() error) *export {
	return &export{
		token: token, used: time.Now(), cancel: cancel, failure: failure,
		done: make(chan struct{}), pages: make(chan []byte), omit: make(chan []record.StreamID, 1),
	}
}

// sendPages produces both series, and returns when the last page has been read.
func (e *export) sendPages(ctx context.Context, files *storage.Checkpoint) error {
	err := e.sendSeries(ctx, files, func(s *storage.Store, put func(key, value []byte) error) error {
		streams, err := readStreams(s)
		for i := 0; i < len(streams) && err == nil; i++ {
			var value []byte
			value, err = json.Marshal(&streams[i])
			if err == nil {
				err = put(nil, value)
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	select {
	case omit := <-e.omit:
		return e.sendSeries(ctx, files, func(s *storage.Store, put func(key, value []byte) error) error {
			if e.isBase {
				return s.ExportRows(put)
			}
			return s.ExportStreams(omit, put)
		})
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (e *export) sendSeries(
	ctx context.Context, files *storage.Checkpoint, produce func(*storage.Store, func(key, value []byte) error) error,
) error {
	s, err := files.Open()
	if err != nil {
		return err
	}
	var page []byte
	flush := func() error {
		select {
		case e.pages <- page:
			page = nil
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	err = produce(s, func(key, value []byte) error {
		if page == nil {
			page = make([]byte, 0, pageBytes+pageBytes/8)
		}
		page = codec.AppendField(codec.AppendField(page, key), value)
		if len(page) < pageBytes {
			return nil
		}
		return flush()
	})
	err = errors.Join(err, s.Close())
	if err == nil && len(page) > 0 {
		err = flush()
	}
	if err != nil {
		return err
	}
	return flush()
}

// beginRows starts the second series. A repeated call does nothing.
func (e *export) beginRows(omit []record.StreamID) {
	select {
	case e.omit <- omit:
	default:
	}
}

// nextPage returns the next page, or the last one again if its reply was lost.
func (e *export) nextPage(ctx context.Context, number uint64) ([]byte, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case number+1 == e.next:
		return e.last, nil
	case number != e.next:
		return nil, fmt.Errorf("%w: page %d was asked for, and the next is %d", record.ErrFormat, number, e.next)
	}
	select {
	case e.last = <-e.pages:
		e.next++
		return e.last, nil
	case <-e.done:
		return nil, cmp.Or(e.failure(), errNoExport)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
