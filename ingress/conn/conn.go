package conn

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
)

// Errors of a Conn.
var (
	// ErrDown: there is no connection at the moment.
	ErrDown = errors.New("client connection is down")
	// ErrClosed: the Conn was closed.
	ErrClosed = errors.New("client connection is closed")
	// ErrTooLarge: the message is larger than the server's max_payload; sending it would cost the connection.
	ErrTooLarge = errors.New("message exceeds max_payload")
	// ErrSubject: the subject is empty, has a space, tab, CR or LF, or fails Config.CheckSubject.
	ErrSubject = errors.New("invalid subject")
)

// Config says how to connect.
type Config struct {
	// Dial opens a connection to the server.
	Dial func(ctx context.Context) (net.Conn, error)
	// User and Password are empty if the server wants none.
	User, Password string
	// Name is shown in the server's monitoring.
	Name string
	// Wait is the pause between two tries to connect. Default 100 ms. There is none after a stable connection.
	Wait time.Duration
	// Timeout bounds dialing and the handshake. Default 5 s.
	Timeout time.Duration
	// MaxPending bounds what is queued for writing, in bytes. Default 64 MiB.
	MaxPending int
	// MaxLine and MaxMessage bound a protocol line and a message from the server, in bytes. Values below the constants
	// of the same names have no effect.
	MaxLine, MaxMessage int
	// Connected, if set, is called after each handshake and before the subscriptions are sent, with the server's ID
	// of the connection.
	Connected func(id uint64)
	// CheckSubject, if set, rejects subscriptions that the server would not accept.
	CheckSubject func(subject string) error
	Logger       *zap.Logger
}

// Defaults of Config.
const (
	DefaultWait       = 100 * time.Millisecond
	DefaultTimeout    = 5 * time.Second
	DefaultMaxPending = 64 << 20
)

// Handler receives a message. header is the raw block or nil; the receiver owns both.
type Handler func(subject, reply string, header, data []byte)

// Conn is a client connection that lives until Close. Safe for concurrent use.
type Conn struct {
	cfg    Config
	cancel context.CancelFunc
	done   chan struct{}
	last   error // of the last try to connect; written by run, read when it has ended

	subsMu sync.RWMutex
	subs   map[uint64]*subscription
	leave  struct { // guarded by subsMu: cancelled, and their messages may still come
		asked []uint64 // the server has been asked about them
		next  []uint64 // it will be, when it has answered
	}

	mu sync.Mutex
	st struct { // guarded by mu, but for wake
		out     []byte // queued for writing
		wake    chan struct{}
		up      bool
		closed  bool
		pongs   []func(error)
		nextSID uint64
		max     int // max_payload
		down    time.Time
		id      uint64 // client_id of the server's INFO
		history history
	}
}

type subscription struct {
	subject string
	h       Handler
	gone    bool // cancelled
}

// Open connects and returns when the first connection stands, or ctx ends.
func Open(ctx context.Context, cfg Config) (*Conn, error) {
	if cfg.Dial == nil || cfg.Logger == nil {
		return nil, fmt.Errorf("conn: Dial and Logger must be set")
	}
	cfg.Wait = cmp.Or(cfg.Wait, DefaultWait)
	cfg.Timeout = cmp.Or(cfg.Timeout, DefaultTimeout)
	cfg.MaxPending = cmp.Or(cfg.MaxPending, DefaultMaxPending)
	run, cancel := context.WithCancel(context.WithoutCancel(ctx))
	c := &Conn{cfg: cfg, cancel: cancel, done: make(chan struct{}), subs: make(map[uint64]*subscription)}
	c.st.wake = make(chan struct{}, 1)
	c.st.down = time.Now()
	first := make(chan error, 1)
	go c.run(run, first)
	select {
	case err := <-first:
		if err != nil {
			c.Close()
			return nil, err
		}
		return c, nil
	case <-ctx.Done():
		c.Close()
		if c.last != nil {
			return nil, fmt.Errorf("%w: %w", ctx.Err(), c.last)
		}
		return nil, ctx.Err()
	}
}

// Close ends the connection and waits for its goroutines.
func (c *Conn) Close() {
	c.mu.Lock()
	c.st.closed = true
	c.mu.Unlock()
	c.cancel()
	<-c.done
}

// Down says since when there is no connection.
func (c *Conn) Down() (since time.Time, down bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.st.down, !c.st.up
}

// run connects again and again. first hears of the first try that the server
// answered, or of a refusal that no other try will mend.
func (c *Conn) run(ctx context.Context, first chan<- error) {
	defer close(c.done)
	for {
		err := c.session(ctx, first)
		if ctx.Err() != nil {
			return
		}
		c.last = err
		if _, refused := errors.AsType[*refusedError](err); refused {
			select {
			case first <- err:
			default:
			}
		}
		c.cfg.Logger.Warn("lost the client connection to the embedded NATS server; reconnecting",
			zap.String("name", c.cfg.Name), zap.Error(err))
		select {
		case <-time.After(c.pause()):
		case <-ctx.Done():
			return
		}
	}
}

func (c *Conn) session(ctx context.Context, first chan<- error) error {
	dial, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	nc, err := c.cfg.Dial(dial)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	defer stop()
	defer func() { _ = nc.Close() }()
	if err := nc.SetDeadline(time.Now().Add(c.cfg.Timeout)); err != nil {
		return err
	}
	r := bufio.NewReaderSize(nc, MaxLine)
	if err := c.handshake(nc, r); err != nil {
		return err
	}
	if err := nc.SetDeadline(time.Time{}); err != nil {
		return err
	}
	if c.cfg.Connected != nil {
		c.cfg.Connected(c.st.id) // only this goroutine writes it
	}
	c.begin()
	select {
	case first <- nil:
	default:
	}
	var wg sync.WaitGroup
	over := make(chan struct{})
	wg.Go(func() {
		if err := c.write(nc, over); err != nil {
			_ = nc.Close()
		}
	})
	err = c.read(r)
	c.end(err)
	close(over)
	_ = nc.Close()
	wg.Wait()
	return err
}

// begin marks the connection up, with the subscriptions first in the queue.
func (c *Conn) begin() {
	c.subsMu.RLock()
	var out []byte
	for sid, s := range c.subs {
		if !s.gone {
			out = appendSub(out, s.subject, sid)
		}
	}
	c.mu.Lock()
	c.st.out = append(c.st.out[:0], out...)
	c.st.up = true
	c.st.history.connected(time.Now())
	c.mu.Unlock()
	c.subsMu.RUnlock()
	c.signal()
}

func (c *Conn) end(err error) {
	c.mu.Lock()
	c.st.up, c.st.down = false, time.Now()
	if !c.st.closed {
		c.st.history.lost(c.st.down, err)
	}
	pongs := c.st.pongs
	c.st.pongs = nil
	c.mu.Unlock()
	for _, p := range pongs {
		p(fmt.Errorf("%w: %w", ErrDown, err))
	}
}

func (c *Conn) signal() {
	select {
	case c.st.wake <- struct{}{}:
	default:
	}
}

// write sends what is queued until over is closed.
func (c *Conn) write(nc net.Conn, over <-chan struct{}) error {
	var buf []byte
	for {
		select {
		case <-over:
			return nil
		case <-c.st.wake:
		}
		for {
			c.mu.Lock()
			buf, c.st.out = c.st.out, buf[:0]
			c.mu.Unlock()
			if len(buf) == 0 {
				break
			}
			if _, err := nc.Write(buf); err != nil {
				return err
			}
		}
	}
}

// queue appends to what is written next, unless there is no connection or too much is queued.
func (c *Conn) queue(f func(out []byte) []byte) error { return c.queueUpTo(c.cfg.MaxPending, f) }

// queueControl is queue without the bound, for lines whose loss would leave the server's subscriptions different from ours.
func (c *Conn) queueControl(f func(out []byte) []byte) error { return c.queueUpTo(math.MaxInt, f) }

func (c *Conn) queueUpTo(limit int, f func(out []byte) []byte) error {
	c.mu.Lock()
	defer c.signal()
	defer c.mu.Unlock()
	switch {
	case c.st.closed:
		return ErrClosed
	case !c.st.up:
		return ErrDown
	case len(c.st.out) > limit:
		return fmt.Errorf("%w: %d bytes wait to be written", ErrDown, len(c.st.out))
	}
	c.st.out = f(c.st.out)
	return nil
}

// ping queues a PING; f is told of its PONG, or why there is none.
func (c *Conn) ping(f func(error)) error {
	return c.queue(func(out []byte) []byte {
		c.st.pongs = append(c.st.pongs, f)
		return append(out, "PING\r\n"...)
	})
}

// Flush returns when the server has processed all that was queued before.
func (c *Conn) Flush(ctx context.Context) error {
	pong := make(chan error, 1)
	if err := c.ping(func(err error) { pong <- err }); err != nil {
		return err
	}
	select {
	case err := <-pong:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Publish queues a message. header is a raw block or empty.
func (c *Conn) Publish(subject, reply string, header, body []byte) error {
	invalidReply := reply != "" && !valid(reply)
	if !valid(subject) || invalidReply {
		return fmt.Errorf("%w: %q", ErrSubject, subject)
	}
	c.mu.Lock()
	limit := c.st.max
	c.mu.Unlock()
	if size := len(header) + len(body); limit > 0 && size > limit {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, size, limit)
	}
	return c.queue(func(out []byte) []byte {
		verb := "PUB "
		if len(header) > 0 {
			verb = "HPUB "
		}
		out = append(out, verb...)
		out = append(out, subject...)
		out = append(out, ' ')
		if reply != "" {
			out = append(append(out, reply...), ' ')
		}
		if len(header) > 0 {
			out = append(strconv.AppendInt(out, int64(len(header)), 10), ' ')
		}
		out = strconv.AppendInt(out, int64(len(header)+len(body)), 10)
		out = append(out, "\r\n"...)
		out = append(append(out, header...), body...)
		return append(out, "\r\n"...)
	})
}

// valid reports whether the server reads subject as one token.
func valid(subject string) bool { return subject != "" && !strings.ContainsAny(subject, " \t\r\n") }
