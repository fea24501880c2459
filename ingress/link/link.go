package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"
)

// Link is a leafnode connection that reconnects automatically. Its methods may be called from any goroutine, also before and
// after Run.
type Link struct {
	cfg      Config
	out      *outbox
	interest table

	mu     sync.Mutex
	status Status

	id uint64 // of the current connection on the hub; belongs to the goroutine of Run
}

// Msg is the argument of Send.
type Msg struct {
	// Subject routes the message. Subscribers see it too, unless Reply has the form ack@subject.
	Subject string
	// Reply is empty for none.
	Reply string
	// Header is a complete header block, from NATS/1.0 to the empty line (\r\n\r\n); empty for none.
	Header []byte
	// Body is the payload.
	Body []byte
	// Fenced marks a message whose permission to be sent may expire, such as a status or a reply under a lease. While the
	// link is down, such a message is rejected instead of buffered.
	Fenced bool
}

// New returns a Link that is down until Run connects it. The error wraps ErrConfig.
func New(cfg Config) (*Link, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	now := time.Now()
	l := &Link{
		cfg:      cfg,
		out:      newOutbox(cfg, now),
		interest: table{grace: cfg.Grace, limit: cfg.MaxInterest},
		status:   Status{Since: now},
	}
	if cfg.QueueGroups {
		l.out.groups = &l.interest
	}
	return l, nil
}

// Send queues a copy of a message, and does not block. While the link is down, the message waits for a connection within
// Config.HoldFor, unless it is Fenced. The errors are ErrTooLarge, ErrBadSubject, ErrBadHeader, ErrNoHeaders, ErrOverflow
// and ErrDown.
func (l *Link) Send(m Msg) error {
	return l.out.enqueueFrame(&frame{subject: m.Subject, reply: m.Reply, header: m.Header, body: m.Body, hold: !m.Fenced})
}

// Deliver queues a message that is routed to inbox and shown there under subject, with ackReply ($JS.ACK.…, at least eight
// dots) as its reply. It copies its arguments and does not block. While the link is down it returns ErrDown. The other
// errors are those of Send.
func (l *Link) Deliver(inbox string, ackReply []byte, subject string, header, body []byte) error {
	return l.out.enqueueFrame(&frame{subject: inbox, ack: ackReply, visible: subject, header: header, body: body})
}

// Flush waits until the hub has processed everything sent before. It fails with ErrDown if the link is or
// goes down, or with ctx's error.
func (l *Link) Flush(ctx context.Context) error {
	if l.out.hasDeferred() { // deferred messages are written after the next PONG
		if err := l.roundTrip(ctx); err != nil {
			return err
		}
	}
	return l.roundTrip(ctx)
}

func (l *Link) roundTrip(ctx context.Context) error {
	done := make(chan error, 1)
	if err := l.out.sendPing(time.Now(), done); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("link: flush: %w", ctx.Err())
	}
}

// Interest reports whether a literal subject has a subscriber in the account, or whether that is unknown; see the package
// comment.
func (l *Link) Interest(subject string) bool { return l.interest.mayHaveSubscriber(subject) }

// InterestYoung is Interest for a request that arrived at since. For Config.Grace it assumes that the subscription to the
// reply is in transit and returns true, unless the hub has withdrawn that subscription since the request arrived.
func (l *Link) InterestYoung(subject string, since time.Time) bool {
	return l.interest.mayHaveSubscriberSince(subject, since)
}

// Limit returns the current size limit for header and body together, and a clause that names the responsible setting.
func (l *Link) Limit() (bytes int, text string) {
	l.out.mu.Lock()
	defer l.out.mu.Unlock()
	return l.out.maxMessageSize(), l.out.limitText()
}

// Status returns the link's state.
func (l *Link) Status() Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.status
}

// Stats returns counters.
func (l *Link) Stats() Stats {
	s := l.out.snapshotStats()
	s.Subscriptions = l.interest.size()
	return s
}

// Run connects, and reconnects whenever the connection breaks. It returns nil when ctx ends. Only one Run may be in
// progress.
func (l *Link) Run(ctx context.Context) error {
	backoff := l.cfg.BackoffMin
	for ctx.Err() == nil {
		accepted, err := l.runConnection(ctx)
		if accepted {
			backoff = l.cfg.BackoffMin
		}
		l.setDown(err)
		// The jitter keeps the links of many accounts from reconnecting at the same time.
		jitter := time.Duration(rand.Int64N(int64(backoff)/5 + 1)) //nolint:gosec // no secret
		select {
		case <-time.After(backoff - jitter):
		case <-ctx.Done():
		}
		backoff = min(2*backoff, l.cfg.BackoffMax)
	}
	return nil
}

// runConnection dials the hub and uses the connection until it breaks. It reports whether the hub accepted it.
func (l *Link) runConnection(ctx context.Context) (accepted bool, err error) {
	dialCtx, cancel := context.WithTimeout(ctx, l.cfg.ConnectTimeout)
	conn, err := l.cfg.Dial(dialCtx)
	cancel()
	if err != nil {
		return false, fmt.Errorf("link: dial: %w", err)
	}
	// Close fails only on a connection that is already closed.
	closeConn := func() { _ = conn.Close() }
	defer closeConn()
	unhook := context.AfterFunc(ctx, closeConn)
	defer unhook()

	l.interest.reset()
	defer l.interest.markIncomplete()
	p := newParser(conn)
	p.maxLine = max(maxInfo, 2*l.cfg.MaxControlLine) // imports lengthen a subject after the hub has checked it
	if err := l.handshake(conn, p); err != nil {
		return false, err
	}
	if l.cfg.Exempt != nil && l.cfg.Exempt(l.id) {
		l.out.setExemptLimit(l.cfg.MaxExempt)
	} else {
		l.out.setExemptLimit(0)
	}
	now := time.Now()
	l.interest.markComplete(now)
	l.out.markConnected(now)

	stop := make(chan struct{})
	writer := make(chan error, 1)
	go func() {
		err := l.writeLoop(conn, stop)
		closeConn() // ends the reader
		writer <- err
	}()
	l.setUp(now)
	readErr := l.readLoop(p)
	closeConn() // ends the writer
	close(stop)
	writeErr := <-writer
	l.out.markDisconnected(time.Now())
	if ctx.Err() != nil {
		return true, ctx.Err()
	}
	// The first failure closed the connection. The errors that follow from closing it are omitted.
	if isClosed(readErr) {
		return true, writeErr
	}
	if isClosed(writeErr) {
		writeErr = nil
	}
	return true, errors.Join(readErr, writeErr)
}

// isClosed reports whether the error comes from using a connection that the link has closed.
func isClosed(err error) bool {
	return errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe)
}

// handshake sends CONNECT and reads until the hub has accepted the link.
func (l *Link) handshake(conn net.Conn, p *parser) error {
	if err := conn.SetDeadline(time.Now().Add(l.cfg.ConnectTimeout)); err != nil {
		return fmt.Errorf("link: handshake: %w", err)
	}
	e, err := p.next()
	if err != nil {
		return fmt.Errorf("link: waiting for INFO: %w", err)
	}
	if e.op != opInfo {
		return fmt.Errorf("%w: the hub did not begin with INFO", ErrProtocol)
	}
	l.applyInfo(e.info)
	l.id = e.info.ClientID
	line, err := encodeConnect(l.cfg)
	if err != nil {
		return err
	}
	if _, err := conn.Write(line); err != nil {
		return fmt.Errorf("link: CONNECT: %w", err)
	}
	for {
		e, err := p.next()
		if err != nil {
			return fmt.Errorf("link: handshake: %w", err)
		}
		switch e.op {
		case opPong:
			return conn.SetDeadline(time.Time{})
		case opErr:
			return fmt.Errorf("%w: %s", ErrHub, e.text)
		case opPing:
			if _, err := conn.Write([]byte("PONG\r\n")); err != nil {
				return fmt.Errorf("link: handshake: %w", err)
			}
		default:
			l.applyElement(e)
		}
	}
}

// readLoop handles the hub's protocol elements until the connection breaks.
func (l *Link) readLoop(p *parser) error {
	var hubErr error
	for {
		e, err := p.next()
		if err != nil {
			return errors.Join(hubErr, fmt.Errorf("link: read: %w", err))
		}
		switch e.op {
		case opPing:
			l.out.sendPong()
		case opPong:
			if !l.out.onPong() {
				return fmt.Errorf("%w: PONG without PING", ErrProtocol)
			}
		case opErr:
			// Not every -ERR is fatal. If the hub closes the connection, this is the reason.
			hubErr = fmt.Errorf("%w: %s", ErrHub, e.text)
		default:
			l.applyElement(e)
		}
	}
}

// applyElement handles the elements that mean the same before and after the link is up.
func (l *Link) applyElement(e element) {
	switch e.op {
	case opInfo:
		l.applyInfo(e.info)
	case opSub:
		l.interest.add(e.subject, e.queue)
	case opUnsub:
		l.interest.remove(e.subject, e.queue)
	case opMsg:
		l.out.countUnexpected()
	case opOK, opPing, opPong, opErr:
	}
}

// applyInfo records the hub's limits and name. An INFO without them changes nothing.
func (l *Link) applyInfo(i info) {
	if i.MaxPayload > 0 {
		limit := i.MaxPayload
		if l.cfg.MaxPayload > 0 {
			limit = min(limit, l.cfg.MaxPayload)
		}
		l.out.setLimits(limit, i.Headers)
	}
	if i.ServerName != "" {
		l.mu.Lock()
		l.status.Hub = i.ServerName
		l.mu.Unlock()
	}
}

// writeLoop drains the outbox and sends pings, until stop is closed or a write fails.
func (l *Link) writeLoop(conn net.Conn, stop <-chan struct{}) error {
	ticker := time.NewTicker(l.cfg.PingInterval)
	defer ticker.Stop()
	for {
		select {
		case <-stop:
			return nil
		case now := <-ticker.C:
			if err := l.out.keepAlive(now, 2*l.cfg.PingInterval); err != nil {
				return err
			}
		case <-l.out.wake:
			if err := l.drainOutbox(conn, stop); err != nil {
				return fmt.Errorf("link: write: %w", err)
			}
		}
	}
}

// drainOutbox writes until the outbox is empty.
func (l *Link) drainOutbox(conn net.Conn, stop <-chan struct{}) error {
	for {
		b := l.out.takeBuffer()
		if len(b) == 0 {
			l.out.recycleBuffer(b)
			return nil
		}
		var err error
		if l.out.confirm != nil && l.cfg.KeepExempt != nil {
			err = l.writeOversize(conn, b, stop)
		} else {
			err = l.writeAll(conn, b)
		}
		if err != nil {
			return err
		}
		l.out.recycleBuffer(b)
	}
}

func (l *Link) writeAll(conn net.Conn, b []byte) error {
	for part := range slices.Chunk(b, maxWrite) {
		if err := conn.SetWriteDeadline(time.Now().Add(l.cfg.WriteTimeout)); err != nil {
			return err
		}
		if _, err := conn.Write(part); err != nil {
			return err
		}
		l.out.recordWrite(len(part))
	}
	return nil
}

// writeOversize writes a buffer with a message above the hub's limit, and keeps the link exempt until the hub has
// read it.
func (l *Link) writeOversize(conn net.Conn, b []byte, stop <-chan struct{}) error {
	release := l.cfg.KeepExempt()
	defer release()
	if err := l.writeAll(conn, b); err != nil {
		return err
	}
	select {
	case err := <-l.out.confirm:
		return err
	case <-stop:
		return net.ErrClosed
	case <-time.After(l.cfg.WriteTimeout):
		return ErrStale
	}
}

func (l *Link) setUp(now time.Time) {
	l.updateStatus(func(s *Status) {
		s.Up = true
		s.Since = now
		s.Err = nil
	})
}

// setDown records that the link is down, and the latest reason.
func (l *Link) setDown(err error) {
	l.updateStatus(func(s *Status) {
		if s.Up {
			s.Up, s.Since = false, time.Now()
			s.Losses++
		}
		s.Err = err
	})
}

// updateStatus applies f to the status, and calls OnStatus if the link went up or down.
func (l *Link) updateStatus(f func(*Status)) {
	l.mu.Lock()
	was := l.status.Up
	f(&l.status)
	now := l.status
	l.mu.Unlock()
	if was != now.Up && l.cfg.OnStatus != nil {
		l.cfg.OnStatus(now)
	}
}
