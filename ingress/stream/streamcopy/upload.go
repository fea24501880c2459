package streamcopy

import (
	"io"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

const (
	// A chunk is acknowledged when its decoding begins. But one chunk can expand to more than the group stores within a
	// client's timeout, so the chunks behind it are acknowledged after ackAfter, while they take less than maxBuffered.
	ackAfter    = time.Second
	maxBuffered = 16 << 20

	errStalled  interruptedError = "the client stopped sending chunks"
	errNoReply  interruptedError = "every chunk needs a reply subject"
	errNoWindow interruptedError = "the client sent too many chunks without waiting for their replies"
)

// upload receives the chunks of a restore, and is an io.Reader of their content.
type upload struct {
	account *accounts.Account
	ended   <-chan struct{}
	wake    chan struct{}

	// These belong to the reader.
	rest      []byte // of the chunk that is being read
	received  int64
	lastReply string // of the empty chunk that ends the upload, once it is read

	mu struct {
		sync.Mutex
		chunks   []*chunk
		bytes    int
		err      error // the client broke the protocol
		rejected bool  // no further chunk is acknowledged
	}
}

type chunk struct {
	*ports.Msg
	acked bool
	timer *time.Timer
}

// receive queues a chunk. It runs on the connection's goroutine.
func (u *upload) receive(m *ports.Msg) {
	u.mu.Lock()
	defer u.mu.Unlock()
	defer signal(u.wake)
	switch {
	case u.mu.err != nil:
	case m.Reply == "":
		u.mu.err = errNoReply
	case u.mu.bytes > 2*maxBuffered:
		u.mu.err = errNoWindow
	default:
		c := &chunk{Msg: m}
		c.timer = time.AfterFunc(ackAfter, func() {
			u.mu.Lock()
			defer u.mu.Unlock()
			if u.mu.bytes <= maxBuffered {
				u.ack(c)
			}
		})
		u.mu.chunks, u.mu.bytes = append(u.mu.chunks, c), u.mu.bytes+m.Size()
	}
}

// ack asks for the next chunk. The reply to the last one is the result of the restore. The lock is held.
func (u *upload) ack(c *chunk) {
	if !c.acked && !u.mu.rejected && len(c.Data) > 0 {
		c.acked = true
		u.account.Send(c.Reply, nil, nil)
	}
}

// take removes the oldest chunk from the queue. It returns nil if there is none.
func (u *upload) take() (*chunk, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	interrupted := u.mu.err != nil && !u.mu.rejected
	if len(u.mu.chunks) == 0 || interrupted {
		return nil, u.mu.err
	}
	c := u.mu.chunks[0]
	u.mu.chunks[0], u.mu.chunks, u.mu.bytes = nil, u.mu.chunks[1:], u.mu.bytes-c.Size()
	c.timer.Stop()
	u.ack(c)
	return c, nil
}

// next waits for a chunk until ended is closed.
func (u *upload) next(ended <-chan struct{}) (*chunk, error) {
	stalled := time.NewTimer(stallTimeout)
	defer stalled.Stop()
	for {
		if c, err := u.take(); c != nil || err != nil {
			return c, err
		}
		select {
		case <-u.wake:
		case <-stalled.C:
			return nil, errStalled
		case <-ended:
			return nil, errLeaderChanged
		}
	}
}

// Read implements io.Reader.
func (u *upload) Read(p []byte) (int, error) {
	for len(u.rest) == 0 {
		if u.lastReply != "" {
			return 0, io.EOF
		}
		c, err := u.next(u.ended)
		if err != nil {
			return 0, err
		}
		u.rest, u.received = c.Data, u.received+int64(len(c.Data))
		if len(c.Data) == 0 {
			u.lastReply = c.Reply
		}
	}
	n := copy(p, u.rest)
	u.rest = u.rest[n:]
	return n, nil
}

// reject stops the acks, so that the client waits for the error.
func (u *upload) reject() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.rejected = true
}

// awaitRequest returns the subject on which the client of a rejected upload waits for a reply, or "" if it has gone.
func (u *upload) awaitRequest(ended <-chan struct{}) string {
	for u.lastReply == "" {
		switch c, err := u.next(ended); {
		case err != nil:
			return ""
		case !c.acked:
			return c.Reply
		}
	}
	return u.lastReply
}
