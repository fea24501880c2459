package streamcopy

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// stepBytes and jsapi.MaxImportBatch bound the messages of one step, and stepRows its pending rows.
	stepBytes, stepRows = 512 << 10, 4096
	// maxSteps is how many steps may be in flight. It leaves envelopes to the group's other streams.
	maxSteps = 2

	changeLimit = "restore it with --config and a higher limit"
)

// loader stores the content of an archive in a new stream.
type loader struct {
	session     *Session
	description *plan.StreamDescription
	state       jsapi.StreamState // as the archive declares it; an edited archive may understate it
	lastSeq     uint64            // of the messages so far
	messages    uint64
	inFlight    []*step
}

// load returns when everything in the archive is committed.
func (l *loader) load(ctx context.Context, r io.Reader) error {
	a, err := newArchiveReader(r)
	if err != nil {
		return err
	}
	if _, err := a.readDocument(stateEntry, &l.state); err != nil {
		return err
	}
	if st := &l.state; st.Consumers < 0 || st.LastSeq > jsapi.MaxFirstSeq || st.FirstSeq > st.LastSeq+1 {
		return corruptf("%s has invalid sequences or counts", stateEntry)
	}
	s := l.session
	check := consumer.NewRestoreCheck(s.Stream.Group.Quota.Limits(), s.Account.Name, l.description.Config)
	for range l.state.Consumers {
		if err := l.loadConsumer(ctx, a, check); err != nil {
			return err
		}
	}
	if err := l.loadMessages(ctx, a); err != nil {
		return err
	}
	return l.awaitSteps(ctx, 0)
}

// awaitSteps waits until at most so many steps are in flight.
func (l *loader) awaitSteps(ctx context.Context, open int) error {
	for ; len(l.inFlight) > open; l.inFlight = l.inFlight[1:] {
		if err := l.inFlight[0].wait(ctx); err != nil {
			return err
		}
		l.inFlight[0] = nil
	}
	return nil
}

func (l *loader) submit(ctx context.Context, run planFunc) error {
	if err := l.awaitSteps(ctx, maxSteps-1); err != nil {
		return err
	}
	l.inFlight = append(l.inFlight, l.session.submit(run))
	return nil
}

// loadConsumer stores the rows of the next consumer. The engine starts it when it loads the stream.
func (l *loader) loadConsumer(ctx context.Context, a *archiveReader, check *consumer.RestoreCheck) error {
	var c archivedConsumer
	name, err := a.readDocument(consumerPrefix, &c)
	switch {
	case err != nil:
		return err
	case c.Config == nil || c.State == nil || !c.State.valid():
		return corruptf("consumer %.100q has no valid state", name)
	case c.Config.Direct: // the mirror or source that reads through it creates a new one
		return nil
	}
	var bad *jsapi.Error
	c.Config, bad = check.Add(name, c.Config)
	if bad != nil {
		return fmt.Errorf("consumer %.100q: %s", name, bad.Description)
	}
	now := l.session.Stream.Group.Wall()
	d := &plan.ConsumerDescription{Config: c.Config, Created: c.Extra.Created}
	if d.Created.IsZero() {
		d.Created = now
	}
	cursor, rows := c.rows(now.UnixNano())
	for description := d.Encode(); description != nil || len(rows) > 0; description = nil {
		n := min(len(rows), stepRows)
		if err := l.submit(ctx, planConsumer(description, &cursor, rows[:n])); err != nil {
			return err
		}
		rows = rows[n:]
	}
	return nil
}

// planConsumer stores a new consumer, or without a description adds rows to the newest one.
func planConsumer(description []byte, cursor *record.ConsumerState, rows []record.Pending) planFunc {
	return func(p *plan.Planner, s *plan.Stream) (uint64, error) {
		if description != nil {
			p.Builder().PutConsumer(s.ID, s.NewConsumer(), description)
		}
		p.Builder().Consumer(&command.ConsumerChange{
			Stream: s.ID, Consumer: s.State().NextConsumer, State: *cursor, Puts: rows,
		})
		return p.OpenEnvelope(), nil
	}
}

func (l *loader) loadMessages(ctx context.Context, a *archiveReader) error {
	var batch []*record.Message
	size, maxPayload := 0, uint64(l.session.Account.MaxPayload())
	for {
		m, err := a.readMessage(maxPayload)
		if err == nil && m != nil {
			err = l.checkMessage(m)
		}
		if err != nil {
			return err
		}
		full := len(batch) == jsapi.MaxImportBatch || size >= stepBytes
		if len(batch) > 0 && (m == nil || full || m.Seq-batch[0].Seq >= jsapi.MaxImportSpan) {
			if err := l.submit(ctx, l.planMessages(batch)); err != nil {
				return err
			}
			batch, size = nil, 0
		}
		if m == nil {
			return nil
		}
		if m.Seq-l.lastSeq >= jsapi.MaxImportSpan { // a gap costs nothing only if no message is in flight
			if err := l.awaitSteps(ctx, 0); err != nil {
				return err
			}
		}
		batch, size = append(batch, m), size+record.MessageSize(m.Subject, m.Header, m.Payload)
		l.lastSeq, l.messages = m.Seq, l.messages+1
	}
}

func (l *loader) checkMessage(m *record.Message) error {
	switch limit := int(l.description.Config.MaxMsgSize); {
	case m.Seq <= l.lastSeq || m.Seq < l.state.FirstSeq || m.Seq > jsapi.MaxFirstSeq:
		return corruptf("sequence %d is out of order", m.Seq)
	case !jsapi.ValidSubject(m.Subject) || len(m.Header) > jsapi.MaxHeaderLen || m.Time <= 0:
		return corruptf("message %d has an invalid subject, header or time", m.Seq)
	case limit > 0 && len(m.Header)+len(m.Payload) > limit:
		return fmt.Errorf("message %d is larger than the stream's max_msg_size of %d bytes; %s", m.Seq, limit, changeLimit)
	}
	return nil
}

func (l *loader) planMessages(batch []*record.Message) planFunc {
	return func(p *plan.Planner, s *plan.Stream) (uint64, error) {
		now := p.Now()
		for _, m := range batch {
			if ahead := time.Duration(m.Time - now); ahead > jsapi.MaxImportAhead { // it would postdate later publishes
				return 0, fmt.Errorf("the time of message %d is %s in the future; check the clocks of both sides, or wait",
					m.Seq, ahead.Round(time.Second))
			}
			if bad := l.session.Stream.Target.StoreImported(s, m, now); bad != nil {
				return 0, describeRejection(m.Seq, bad)
			}
		}
		return s.Rests(), nil
	}
}

func describeRejection(seq uint64, bad *jsapi.Error) error {
	switch {
	case bad.ErrCode == jsapi.CodeAccountResourcesExceeded:
		return fmt.Errorf("message %d exceeds the account's storage quota; raise it, or free space", seq)
	case bad.ErrCode == jsapi.CodeStreamStoreFailed && bad.Description != jsapi.ErrLowDiskSpace().Description:
		return fmt.Errorf("%s; %s", bad.Description, changeLimit)
	default:
		return fmt.Errorf("message %d: %s", seq, bad.Description)
	}
}

// finish uses up the sequences of deleted messages at the end, and marks the import as done.
func (l *loader) finish(ctx context.Context) error {
	d, last := *l.description, max(l.lastSeq, l.state.LastSeq)
	if last == 0 {
		last = max(d.Config.FirstSeq, 1) - 1
	}
	d.Import = &jsapi.ImportState{Source: d.Import.Source, LastSeq: last, Done: true}
	return l.session.submit(func(p *plan.Planner, s *plan.Stream) (uint64, error) {
		s.SkipTo(last, min(max(jsapi.UnixNano(l.state.LastTime), 0), p.Now()))
		s.Describe(d.Encode())
		return p.OpenEnvelope(), nil
	}).wait(ctx)
}
