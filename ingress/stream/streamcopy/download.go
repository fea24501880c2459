package streamcopy

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nuid"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

const (
	minChunk, defaultChunk, maxChunk = 1 << 10, 128 << 10, 1 << 20
	// maxWindow is less than nats-server allows, because chunks share the link and the routes with deliveries.
	maxWindow = 4 << 20
	// subscriberWait is how long a backup waits for a subscription to exactly its deliver subject. Clients subscribe
	// after the reply, and the wildcard of their request inbox would swallow earlier chunks.
	subscriberWait = 2 * time.Second
	// flushAfter bounds the time between two chunks of data that compresses very well. The CLI gives up after 5 s.
	flushAfter = time.Second
	// retrySend is the pause while the link is full.
	retrySend = 5 * time.Millisecond

	errNoInterest interruptedError = "No Interest"
	errNoAck      interruptedError = "No Flow Response"
)

// download sends what is written to it as the chunks of a backup.
type download struct {
	account     *accounts.Account
	subject     string
	ended       <-chan struct{}
	unsubscribe func()

	chunk  []byte                // its capacity is the size of a chunk
	window uint64                // in chunks
	last   jsapi.SnapshotSubject // of the last chunk sent
	sentAt time.Time

	// acked counts the chunks that were acknowledged in order, so it stops at a lost one.
	acked atomic.Uint64
	wake  chan struct{}
}

func (s *Session) openDownload(ctx context.Context, req *jsapi.SnapshotRequest) (*download, error) {
	size := min(max(cmp.Or(req.ChunkSize, defaultChunk), minChunk), maxChunk, s.Account.MaxPayload())
	d := &download{
		account: s.Account, subject: req.DeliverSubject, ended: ctx.Done(), wake: make(chan struct{}, 1),
		chunk: make([]byte, 0, size), window: uint64(max(min(cmp.Or(req.WindowSize, maxWindow), maxWindow)/size, 1)),
		last: jsapi.SnapshotSubject{Stream: s.Name, ID: nuid.Next()},
	}
	acks := strings.TrimSuffix(string(jsapi.AppendSnapshotAck(nil, &d.last)), "0.0") + "*.*"
	var err error
	d.unsubscribe, err = s.subscribe(ctx, acks, func(m *ports.Msg) {
		if ack, ok := jsapi.ParseSnapshotAck(m.Subject); ok && d.acked.CompareAndSwap(ack.Index-1, ack.Index) {
			signal(d.wake)
		}
	})
	return d, err
}

// await waits until a condition holds, and returns late if that takes longer than limit.
func (d *download) await(holds func() bool, limit time.Duration, late error) error {
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	for !holds() {
		select {
		case <-d.wake:
		case <-timeout.C:
			return late
		case <-d.ended:
			return errLeaderChanged
		}
	}
	return nil
}

func (d *download) awaitSubscriber() error {
	unwatch := d.account.WatchSubscribers(d.subject, func() { signal(d.wake) })
	defer unwatch()
	err := d.await(func() bool { return d.account.Subscribed(d.subject, "") }, subscriberWait, errNoInterest)
	d.sentAt = time.Now()
	if errors.Is(err, errNoInterest) && d.account.Interest(d.subject, time.Time{}) { // a wildcard
		return nil
	}
	return err
}

// awaitAcks waits until at most so many chunks are unacknowledged. Every ack restarts the timeout.
func (d *download) awaitAcks(open uint64) error {
	for acked := d.acked.Load(); acked+open < d.last.Index; acked = d.acked.Load() {
		if err := d.await(func() bool { return d.acked.Load() != acked }, stallTimeout, errNoAck); err != nil {
			return err
		}
	}
	return nil
}

// Write implements io.Writer.
func (d *download) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), cap(d.chunk)-len(d.chunk))
		d.chunk, rest = append(d.chunk, rest[:n]...), rest[n:]
		if len(d.chunk) < cap(d.chunk) && time.Since(d.sentAt) < flushAfter {
			break
		}
		if err := d.sendChunk(); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

func (d *download) sendChunk() error {
	if err := d.awaitAcks(d.window - 1); err != nil {
		return err
	}
	d.last.Index, d.last.Size = d.last.Index+1, uint64(len(d.chunk))
	err := d.send(&ports.Outgoing{Body: d.chunk, Reply: string(jsapi.AppendSnapshotAck(nil, &d.last))})
	d.chunk, d.sentAt = d.chunk[:0], time.Now()
	return err
}

func (d *download) send(m *ports.Outgoing) error {
	m.Subject, m.Fenced = d.subject, true // a link that is down may have lost earlier chunks
	for began := time.Now(); ; {
		err := d.account.Link.Send(m)
		if !errors.Is(err, link.ErrOverflow) || time.Since(began) > stallTimeout {
			return err
		}
		select {
		case <-time.After(retrySend):
		case <-d.ended:
			return errLeaderChanged
		}
	}
}

// close ends the transfer, with a failure if err is not nil. Clients do not check the archive, so it reports success
// only after they have acknowledged every full chunk. As in JetStream, the rest asks for no ack.
func (d *download) close(err error) error {
	defer d.unsubscribe()
	if err == nil {
		err = d.awaitAcks(0)
	}
	if err == nil && len(d.chunk) > 0 {
		err = d.send(&ports.Outgoing{Body: d.chunk})
	}
	switch {
	case err == nil && d.last.Index == 0:
		return d.send(&ports.Outgoing{})
	case err == nil:
		return d.send(&ports.Outgoing{Header: statusHeader("204")})
	case errors.Is(err, errNoAck), errors.Is(err, errNoInterest):
		d.account.Send(d.subject, statusHeader("408 "+err.Error()), nil)
	default:
		d.account.Send(d.subject, statusHeader("500 "+err.Error()), nil)
	}
	return err
}

func statusHeader(status string) []byte {
	return jsapi.EndHeader(jsapi.AppendStatusLine(nil, strings.Join(strings.Fields(status), " ")))
}
