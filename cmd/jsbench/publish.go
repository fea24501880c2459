package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

// errStalled means that there was no progress for --stall.
var errStalled = errors.New("stalled")

// A publisher sends the messages numbered first to last-1.
type publisher struct {
	b           *bench
	nc          *nats.Conn
	first, last int
	began       time.Time
	until       time.Time // when to stop; zero means never
	why         purpose
}

// A purpose is the reason for publishing.
type purpose uint8

const (
	measured purpose = iota // publishing is the measured workload
	prefill                 // publishing fills a stream, without latencies or --max-duration
)

// publishAll runs the publishers until every message is acknowledged or rejected. An error means that the run cannot be
// validated. A rejected message is only counted.
func (b *bench) publishAll(ctx context.Context, why purpose) error {
	var until time.Time
	if why == measured && b.c.MaxDuration > 0 {
		until = time.Now().Add(b.c.MaxDuration)
	}
	g, ctx := errgroup.WithContext(ctx)
	per := b.c.perPublisher()
	for i := range b.c.Publishers {
		p := &publisher{
			b: b, nc: b.conns[i%len(b.conns)], began: time.Now(), until: until, why: why,
			first: i * per, last: min((i+1)*per, b.c.Msgs),
		}
		if p.first < p.last {
			g.Go(func() error { return p.run(ctx) })
		}
	}
	return g.Wait()
}

func (p *publisher) run(ctx context.Context) error {
	switch {
	case p.b.c.Mode == modePubSync:
		return p.publishSync(ctx)
	case p.b.c.Light:
		return p.publishLight(ctx)
	default:
		return p.publishAsync(ctx)
	}
}

// mustStop reports whether publishing must stop before message n. It reads the clock only every 64 messages, because that is
// costly. In pub-sync and with --rate it reads it each time, because 64 messages may take long.
func (p *publisher) mustStop(n int) bool {
	look := n%64 == 0 || p.b.c.Mode == modePubSync || p.b.c.Rate > 0
	return look && !p.until.IsZero() && time.Now().After(p.until)
}

// awaitTurn waits until message n is due under --rate or --pause, and reports whether to publish it. The schedule of
// --rate is fixed: a publisher that fell behind catches up.
func (p *publisher) awaitTurn(ctx context.Context, n int) bool {
	if n >= p.last || p.mustStop(n) {
		return false
	}
	var wait time.Duration
	switch c := p.b.c; {
	case c.Rate > 0:
		due := float64((n-p.first)*c.Publishers) / float64(c.Rate) * float64(time.Second)
		wait = time.Until(p.began.Add(time.Duration(due)))
	case c.Pause > 0:
		wait = rand.N(c.Pause) //nolint:gosec // A pause need not be secret.
	default:
		return true
	}
	return transport.Sleep(ctx, wait)
}

// randomToken returns 128 random bits as text, like a UUID.
func randomToken() string {
	//nolint:gosec // It must be unique, not secret.
	return strconv.FormatUint(rand.Uint64(), 36) + strconv.FormatUint(rand.Uint64(), 36)
}

// newMessage builds message n, stamped with the present time.
func (p *publisher) newMessage(n int) *nats.Msg {
	c := p.b.c
	s := stamp{run: p.b.t.run, number: uint32(n), at: int64(p.b.t.elapsed())}
	m := &nats.Msg{Subject: c.Subject, Data: p.b.fill.newPayload(s)}
	if c.Subjects > 1 {
		m.Subject += "." + strconv.Itoa(n%c.Subjects)
	}
	if c.RandomSubjects {
		m.Subject += "." + randomToken()
	}
	if len(c.Header) > 0 || c.MsgID || c.RandomIDs {
		m.Header = make(nats.Header, len(c.Header)+1)
	}
	for _, h := range c.Header {
		name, value, _ := strings.Cut(h, ":")
		m.Header.Add(strings.TrimSpace(name), strings.TrimSpace(value))
	}
	if c.MsgID {
		m.Header.Set(nats.MsgIdHdr, strconv.FormatUint(uint64(s.run), 16)+"-"+strconv.Itoa(n))
	}
	if c.RandomIDs {
		m.Header.Set(nats.MsgIdHdr, randomToken())
	}
	return m
}

// recordOutcome counts the outcome of the message with this stamp.
func (p *publisher) recordOutcome(s stamp, err error) {
	t := p.b.t
	t.recordProgress()
	if err != nil {
		t.recordFailure(err)
		return
	}
	if !t.acked.add(s.number) {
		t.recordFailure(fmt.Errorf("message %d was acknowledged twice", s.number))
		return
	}
	if p.why == measured && !p.b.c.hasConsumer() {
		t.recordLatencies(t.elapsed() - time.Duration(s.at))
	}
}

// publishSync publishes one message after the other.
func (p *publisher) publishSync(ctx context.Context) error {
	js, err := jetstream.New(p.nc)
	if err != nil {
		return err
	}
	for n := p.first; p.awaitTurn(ctx, n); n++ {
		m := p.newMessage(n)
		one, cancel := context.WithTimeout(ctx, p.b.c.Timeout)
		_, err := js.PublishMsg(one, m)
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		s, _ := readStamp(m.Data)
		p.recordOutcome(s, err)
	}
	return ctx.Err()
}

// A window counts publishes that wait for their acknowledgement.
type window struct {
	slots chan struct{}
	stall time.Duration
}

// acquireSlot waits for a free slot.
func (w *window) acquireSlot(ctx context.Context) error {
	select {
	case w.slots <- struct{}{}:
		return nil
	default:
	}
	timer := time.NewTimer(w.stall)
	defer timer.Stop()
	select {
	case w.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return fmt.Errorf("%w: no PubAck for %v, %d are awaited", errStalled, w.stall, len(w.slots))
	}
}

func (w *window) releaseSlot() { <-w.slots }

// awaitEmpty waits until nothing is in flight.
func (w *window) awaitEmpty(ctx context.Context) error {
	for range cap(w.slots) {
		if err := w.acquireSlot(ctx); err != nil {
			return err
		}
	}
	return nil
}

// publishAsync publishes with the jetstream package.
func (p *publisher) publishAsync(ctx context.Context) error {
	c := p.b.c
	w := &window{slots: make(chan struct{}, c.Window), stall: c.Stall}
	js, err := jetstream.New(p.nc,
		jetstream.WithPublishAsyncMaxPending(c.Window+1), // the publisher enforces its own window
		jetstream.WithPublishAsyncTimeout(c.Timeout),
		jetstream.WithPublishAsyncAckHandler(func(_ jetstream.JetStream, m *nats.Msg, _ *jetstream.PubAck) {
			s, _ := readStamp(m.Data)
			p.recordOutcome(s, nil)
			w.releaseSlot()
		}),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, m *nats.Msg, err error) {
			s, _ := readStamp(m.Data)
			p.recordOutcome(s, err)
			w.releaseSlot()
		}))
	if err != nil {
		return err
	}
	defer js.CleanupPublisher()
	for n := p.first; p.awaitTurn(ctx, n); n++ {
		if err := w.acquireSlot(ctx); err != nil {
			return err
		}
		if _, err := js.PublishMsgAsync(p.newMessage(n)); err != nil {
			return fmt.Errorf("publish: %w", err)
		}
	}
	return w.awaitEmpty(ctx)
}

// publishLight publishes with plain requests: one inbox, and the slot's number as the last token of the reply
// subject. It costs the client less than the jetstream package, which matters when client and servers share
// cores.
func (p *publisher) publishLight(ctx context.Context) error {
	c := p.b.c
	w := &window{slots: make(chan struct{}, c.Window), stall: min(c.Stall, c.Timeout)}
	free := make(chan int, c.Window)
	sent := make([]atomic.Pointer[stamp], c.Window)
	for i := range c.Window {
		free <- i
	}
	inbox := p.nc.NewInbox() + "."
	sub, err := p.nc.Subscribe(inbox+"*", func(m *nats.Msg) {
		slot, err := strconv.Atoi(strings.TrimPrefix(m.Subject, inbox))
		if err != nil || slot < 0 || slot >= len(sent) {
			p.b.t.recordFailure(fmt.Errorf("a reply on %s, which nobody asked for", m.Subject))
			return
		}
		s := sent[slot].Swap(nil)
		if s == nil {
			p.b.t.recordFailure(errors.New("a second reply to one publish"))
			return
		}
		p.recordOutcome(*s, readPubAck(m))
		free <- slot
		w.releaseSlot()
	})
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }()
	if err := sub.SetPendingLimits(-1, -1); err != nil {
		return err
	}
	for n := p.first; p.awaitTurn(ctx, n); n++ {
		if err := w.acquireSlot(ctx); err != nil {
			return err
		}
		slot := <-free // a slot is free, because the window has the same capacity
		m := p.newMessage(n)
		m.Reply = inbox + strconv.Itoa(slot)
		s, _ := readStamp(m.Data)
		sent[slot].Store(&s)
		if err := p.nc.PublishMsg(m); err != nil {
			return fmt.Errorf("publish: %w", err)
		}
	}
	return w.awaitEmpty(ctx)
}

// readPubAck distinguishes a PubAck from an error or a status.
func readPubAck(m *nats.Msg) error {
	if len(m.Data) == 0 {
		return fmt.Errorf("status %s instead of a PubAck", m.Header.Get("Status"))
	}
	if bytes.HasPrefix(m.Data, []byte(`{"stream":`)) {
		return nil // the usual form, not worth a JSON decoder
	}
	var ack struct {
		Stream string              `json:"stream"`
		Error  *jetstream.APIError `json:"error"`
	}
	if err := json.Unmarshal(m.Data, &ack); err != nil {
		return fmt.Errorf("no PubAck: %w", err)
	}
	if ack.Error != nil {
		return ack.Error
	}
	if ack.Stream == "" {
		return fmt.Errorf("no PubAck: %q", m.Data)
	}
	return nil
}
