package streamcopy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// capture is a stream in a snapshot of its store.
type capture struct {
	view      record.View
	id        record.StreamID
	config    *jsapi.StreamConfig
	state     jsapi.StreamState
	consumers []storedConsumer
}

type storedConsumer struct {
	id          record.ConsumerID
	description *plan.ConsumerDescription
	cursor      record.ConsumerState
}

// Backup replies to a STREAM.SNAPSHOT and sends the archive. It returns soon after ctx, the term, ends.
func (s *Session) Backup(ctx context.Context, req *jsapi.SnapshotRequest) {
	if err := s.Account.CheckDestination(req.DeliverSubject); err != nil {
		s.Call.Error(jsapi.WithText(jsapi.CodeSnapshotDeliverSubjectInvalid,
			"deliver subject not valid: "+err.Error()+"; use an inbox"))
		return
	}
	if bad := s.Limiter.acquire(s.Account.Name); bad != nil {
		s.Call.Error(bad)
		return
	}
	defer s.Limiter.release(s.Account.Name)
	began := time.Now().UTC()
	c, err := s.takeSnapshot(ctx)
	if err != nil {
		s.Call.Error(jsapi.AsError(err, jsapi.CodeStreamSnapshot))
		return
	}
	defer func() { _ = c.view.Close() }() // a failed read has returned its own error
	err = c.readStream()
	if err == nil && !req.NoConsumers {
		err = c.readConsumers()
	}
	var out *download
	if err == nil {
		out, err = s.openDownload(ctx, req)
	}
	if err != nil {
		s.Call.Error(jsapi.AsError(err, jsapi.CodeStreamSnapshot))
		return
	}
	s.Call.Answer(jsapi.SnapshotResponse{
		Response: jsapi.NewResponse(jsapi.VerbStreamSnapshot), Config: c.config, State: &c.state,
	})
	s.advise("SNAPSHOT_CREATE", "snapshot_create", &advisory{State: &c.state})
	err = out.awaitSubscriber()
	if err == nil {
		err = c.write(out, began.UnixNano())
	}
	if err != nil && ctx.Err() != nil {
		err = errLeaderChanged
	}
	done := &advisory{Start: began}
	err = out.close(err)
	if err != nil {
		done.Error = err.Error()
		s.log().Warn("stream backup failed", zap.Error(err))
	} else {
		s.log().Info("stream backup sent", zap.Uint64("messages", c.state.Msgs), zap.Duration("took", time.Since(began)))
	}
	done.End = time.Now().UTC()
	s.advise("SNAPSHOT_COMPLETE", "snapshot_complete", done)
}

// takeSnapshot waits for the changes in flight, which may have been acknowledged already, and takes a snapshot.
func (s *Session) takeSnapshot(ctx context.Context) (*capture, error) {
	c, group := &capture{id: s.ID}, s.Stream.Group
	applied, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	err := s.submit(func(p *plan.Planner, _ *plan.Stream) (uint64, error) {
		if p.Idle() {
			return 0, nil
		}
		return max(s.Stream.DependsOn(), p.OpenEnvelope()-1), nil
	}).wait(applied)
	if err != nil {
		return nil, err
	}
	view, err := group.Store.ReadSnapshot(ctx.Done())
	if err != nil {
		return nil, err
	}
	c.view = view
	if group.Term.Check() != nil { // the snapshot may lack changes of a newer leader
		return nil, errors.Join(errLeaderChanged, view.Close())
	}
	return c, nil
}

func (c *capture) readStream() error {
	stored, err := c.view.Stream(c.id)
	if errors.Is(err, record.ErrNotFound) {
		return jsapi.NewError(jsapi.CodeStreamNotFound)
	} else if err != nil {
		return err
	}
	d, err := plan.ParseStreamDescription(stored.Description)
	if err != nil {
		return err
	}
	if d.Import.Open() {
		return jsapi.ErrImporting()
	}
	c.config, c.state = d.Config, api.State(stored.State, 0)
	return nil
}

func (c *capture) readConsumers() error {
	var invalid error
	err := c.view.Consumers(c.id, func(found record.StoredConsumer) bool {
		var d *plan.ConsumerDescription
		d, invalid = plan.ParseConsumerDescription(found.Description)
		if invalid == nil && !d.Config.Direct {
			c.consumers = append(c.consumers, storedConsumer{found.ID, d, found.State})
		}
		return invalid == nil
	})
	c.state.Consumers = len(c.consumers)
	return cmp.Or(err, invalid)
}

func (c *capture) write(out io.Writer, now int64) error {
	w := newArchiveWriter(out)
	if err := w.writeDocument(stateEntry, now, &c.state); err != nil {
		return err
	}
	for i := range c.consumers {
		stored := &c.consumers[i]
		archived := archiveConsumer(stored.description, &stored.cursor, c.state.LastSeq)
		err := c.view.Pendings(c.id, stored.id, 0, func(p record.Pending) bool {
			if p.Seq >= c.state.FirstSeq { // an idle consumer keeps the rows of purged messages
				archived.addPending(&p)
			}
			return true
		})
		if err == nil {
			err = w.writeDocument(consumerPrefix+archived.Config.Name, now, archived)
		}
		if err != nil {
			return err
		}
	}
	var failed error
	err := c.view.Scan(c.id, c.state.FirstSeq, func(seq uint64, b []byte) bool {
		var m record.Message
		m, failed = record.ParseMessage(seq, b)
		if failed == nil {
			failed = w.writeEntry(&m)
		}
		return failed == nil
	})
	if err := cmp.Or(err, failed); err != nil {
		return err
	}
	return w.close()
}
