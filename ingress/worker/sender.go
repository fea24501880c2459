package worker

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// maxInFlight bounds the bytes of results, errors and checkpoints that can be ahead of a renewal on a slow link.
	maxInFlight = 256 << 10
	// smallReply is the size up to which a reply never waits. It covers a renewal with progress.
	smallReply = 2 << 10
	// maxTransfer is how long a ping may wait behind other data. The connection's own pings end a dead one earlier.
	maxTransfer = 2 * time.Minute
)

// A sender sends replies at the pace of the link. The answer to a ping proves that all earlier messages have arrived.
type sender struct {
	nc *nats.Conn
	// onOverdue is called when a request is still waiting after its timeout.
	onOverdue func()
	// inFlight holds the bytes that were admitted since the last such proof. Taking the number locks it.
	inFlight chan int
}

func newSender(nc *nats.Conn, onOverdue func()) *sender {
	s := &sender{nc: nc, onOverdue: onOverdue, inFlight: make(chan int, 1)}
	s.inFlight <- 0
	return s
}

// request sends m once. Half of the timeout starts only when m has arrived, so a caller that repeats it never has two
// copies on their way.
func (s *sender) request(ctx context.Context, m *nats.Msg, timeout time.Duration) (*nats.Msg, error) {
	if err := s.admit(ctx, replySize(m)); err != nil {
		return nil, err
	}
	waiting, expire := context.WithCancel(ctx)
	defer expire()
	late := time.AfterFunc(timeout/2, func() {
		defer time.AfterFunc(timeout/2, s.onOverdue).Stop()
		if s.flush(waiting) {
			sleep(waiting, timeout/2)
		}
		expire()
	})
	defer late.Stop()
	answer, err := s.nc.RequestMsgWithContext(waiting, m)
	if err != nil && waiting.Err() != nil {
		return nil, context.DeadlineExceeded
	}
	return answer, err
}

// replySize estimates m.Size, which would encode the headers.
func replySize(m *nats.Msg) int {
	size := len(m.Data)
	for name := range m.Header {
		size += len(m.Header.Get(name))
	}
	return size
}

// admit waits until a message may be written. Large ones take turns.
func (s *sender) admit(ctx context.Context, size int) error {
	if size <= smallReply {
		return nil
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case bytes := <-s.inFlight:
		defer func() { s.inFlight <- bytes }()
		if bytes+size > maxInFlight {
			if !s.flush(ctx) && !s.nc.IsClosed() { // the request reports a closed connection
				return nats.ErrDisconnected
			}
			bytes = 0
		}
		bytes += size
		return nil
	}
}

// flush waits for the messages that are on their way in both directions. It reports whether they have arrived.
func (s *sender) flush(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, maxTransfer)
	defer cancel()
	return s.nc.IsConnected() && s.nc.FlushWithContext(ctx) == nil
}
