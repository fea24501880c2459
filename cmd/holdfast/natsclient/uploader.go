package natsclient

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// maxInFlight bounds the published bytes that can be ahead of a ping or a request.
	maxInFlight = 256 << 10
	// slowestLink is the rate, in bytes per second, at which a message must still arrive.
	slowestLink = 32 << 10
	// maxTransfer is the deadline that nats.go demands for a ping. The socket notices a dead server long before.
	maxTransfer = time.Hour
	// arrivalCheck is when a request without a reply starts to find out whether it has arrived.
	arrivalCheck = 100 * time.Millisecond
)

// TransferTime returns how long a message may take to reach the server.
func TransferTime(bytes int) time.Duration { return time.Duration(bytes) * time.Second / slowestLink }

// An Uploader sends jobs at the pace of the link, on a connection with [ClientFlags.Persistent]. The reply to a ping proves
// that all earlier messages have arrived. It is safe for concurrent use.
type Uploader struct {
	nc  *nats.Conn
	due atomic.Pointer[time.Time] // when a very large message must have arrived; nil if none is in transit

	mu       sync.Mutex
	inFlight int
}

// Busy reports whether a very large message may still be in transit, so that the server has nothing to reply to.
func (u *Uploader) Busy() bool {
	due := u.due.Load()
	return due != nil && time.Now().Before(*due)
}

func (u *Uploader) expectSilence(bytes int) {
	if wait := TransferTime(bytes); wait > maxSilence {
		u.due.Store(new(time.Now().Add(wait)))
	}
}

// Publish writes a message when the bytes in flight allow it. After an error, it was not written.
func (u *Uploader) Publish(ctx context.Context, m *nats.Msg) error {
	size := len(m.Subject) + len(m.Reply) + len(m.Data)
	for name := range m.Header { // m.Size would encode them
		size += len(name) + len(m.Header.Get(name))
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.inFlight+size > maxInFlight {
		if !u.confirmArrival(ctx) {
			return nats.ErrReconnectBufExceeded // as for any publish without a connection
		}
		u.inFlight = 0
	}
	u.inFlight += size
	u.expectSilence(size)
	return u.nc.PublishMsg(m)
}

// confirmArrival reports whether the messages that were written have arrived. If not, the connection or ctx has ended.
func (u *Uploader) confirmArrival(ctx context.Context) bool {
	defer u.due.CompareAndSwap(u.due.Load(), nil)
	ctx, cancel := context.WithTimeout(ctx, maxTransfer)
	defer cancel()
	return u.nc.IsConnected() && u.nc.FlushWithContext(ctx) == nil
}

// ReplyContext returns a context for awaiting replies. Its timeout starts when the messages have arrived, so that none is
// repeated while it is in transit. It ends early if the connection is lost before that.
func (u *Uploader) ReplyContext(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	late := time.AfterFunc(arrivalCheck, func() {
		defer cancel()
		if u.confirmArrival(ctx) {
			select {
			case <-time.After(timeout):
			case <-ctx.Done():
			}
		}
	})
	return ctx, func() {
		late.Stop()
		cancel()
	}
}

// Request sends a message once, and awaits its reply as with ReplyContext. The caller sends one at a time.
func (u *Uploader) Request(ctx context.Context, m *nats.Msg, timeout time.Duration) (*nats.Msg, error) {
	u.expectSilence(len(m.Data))
	defer u.due.Store(nil)
	waiting, cancel := u.ReplyContext(ctx, timeout)
	defer cancel()
	reply, err := u.nc.RequestMsgWithContext(waiting, m)
	if errors.Is(err, context.Canceled) {
		err = context.DeadlineExceeded
	}
	return reply, err
}
