package ledger

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	numberBytes = 8
	// retryPause keeps an unpaced publisher from spinning while it is rejected.
	retryPause = 20 * time.Millisecond
	// confirmTimeout bounds the wait for the confirmation of an ack.
	confirmTimeout = 10 * time.Second
)

// Config describes the messages of a ledger. Only Subject is required.
type Config struct {
	// Subject carries the messages of this ledger, and no others.
	Subject string
	// Body returns the part of a payload that follows its number.
	Body func(number int) []byte
	// Every is the time between two attempts of one publisher.
	Every time.Duration
	// Timeout bounds one attempt. The default is one second.
	Timeout time.Duration
	// Deadline, if set, is how long a message may remain unacknowledged. A publisher then completes its last message.
	Deadline time.Duration
	// InFlight is how long after a confirmed ack a copy that was sent before it may still arrive.
	InFlight time.Duration
}

// A Record is the history of one message.
type Record struct {
	First, Sent time.Time // the first and the last attempt to publish it
	Stored      time.Time // when that was acknowledged
	Delivered   time.Time // when a worker first got it
	Confirmed   time.Time // when its ack was first confirmed
	Sequence    uint64    // in the publish acknowledgement; 0 without one
	Deliveries  []uint64  // the sequence of each

	repeated, mayRepeat bool
}

// A Ledger is the record of numbered messages. Any number of publishers and workers may use it at once.
type Ledger struct {
	cfg Config

	mu        sync.Mutex
	every     time.Duration
	records   []Record // by number
	abandoned []int    // numbers whose publisher stopped before the acknowledgement
	acked     int
	foreign   int // deliveries whose payload was never published
	retries   int
	lastErr   error
}

// New returns an empty ledger.
func New(cfg Config) *Ledger {
	cfg.Timeout = cmp.Or(cfg.Timeout, time.Second)
	return &Ledger{cfg: cfg, every: cfg.Every}
}

// A Sender makes one attempt to publish a message, and returns the acknowledged sequence.
type Sender func(context.Context, *nats.Msg) (uint64, error)

// Through returns the Sender of a stock client.
func Through(js jetstream.JetStream) Sender {
	return func(ctx context.Context, m *nats.Msg) (uint64, error) {
		ack, err := js.PublishMsg(ctx, m)
		if err != nil {
			return 0, err
		}
		return ack.Sequence, nil
	}
}

// Start starts a publisher, which sends one message at a time and repeats it with the same ID until it is acknowledged.
// The publisher runs until ctx ends or stop is called. Stop waits for it, and reports a missed [Config.Deadline].
func (l *Ledger) Start(ctx context.Context, send Sender) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- l.publish(ctx, send) }()
	return sync.OnceValue(func() error { cancel(); return <-done })
}

func (l *Ledger) publish(ctx context.Context, send Sender) error {
	for number, first := l.nextNumber(); ; {
		next := time.Now().Add(l.pace())
		err := l.attempt(context.WithoutCancel(ctx), send, number)
		if err != nil && l.cfg.Deadline > 0 {
			if time.Since(first) > l.cfg.Deadline {
				return fmt.Errorf("message %d on %s was not acknowledged in time: %w", number, l.cfg.Subject, err)
			}
			<-time.After(retryPause)
			continue
		}
		pause := time.Until(next)
		if err != nil {
			pause = max(pause, retryPause)
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
		switch {
		case ctx.Err() != nil:
			l.release(number)
			return nil //nolint:nilerr // this is how the load is stopped
		case err == nil:
			number, first = l.nextNumber()
		}
	}
}

// nextNumber returns a message to publish, and the time of its first attempt.
func (l *Ledger) nextNumber() (number int, first time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.abandoned) > 0 {
		number, l.abandoned = l.abandoned[0], l.abandoned[1:]
	} else {
		number, l.records = len(l.records), append(l.records, Record{First: time.Now()})
	}
	return number, l.records[number].First
}

// release leaves an unacknowledged message to the next publisher.
func (l *Ledger) release(number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.records[number].Sequence == 0 {
		l.abandoned = append(l.abandoned, number)
	}
}

func (l *Ledger) attempt(ctx context.Context, send Sender, number int) error {
	ctx, cancel := context.WithTimeout(ctx, l.cfg.Timeout)
	defer cancel()
	sent, id := time.Now(), fmt.Sprint(l.cfg.Subject, "-", number)
	sequence, err := send(ctx, &nats.Msg{
		Subject: l.cfg.Subject, Header: nats.Header{jetstream.MsgIDHeader: {id}}, Data: l.payload(number),
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &l.records[number]
	r.Sent = sent
	if err != nil {
		l.retries++
		l.lastErr = fmt.Errorf("%s: %w", time.Now().Format(timeFormat), err)
		return err
	}
	r.Sequence, r.Stored = sequence, time.Now()
	l.acked++
	return nil
}

func (l *Ledger) payload(number int) []byte {
	payload := binary.BigEndian.AppendUint64(nil, uint64(number))
	if l.cfg.Body != nil {
		payload = append(payload, l.cfg.Body(number)...)
	}
	return payload
}

// identify returns the number and the sequence of a message, and whether it is an unchanged one of the first count.
func (l *Ledger) identify(m jetstream.Msg, count int) (number int, sequence uint64, known bool) {
	meta, err := m.Metadata()
	if err != nil || len(m.Data()) < numberBytes {
		return 0, 0, false
	}
	number = int(binary.BigEndian.Uint64(m.Data()))
	return number, meta.Sequence.Stream, number >= 0 && number < count && slices.Equal(m.Data(), l.payload(number))
}

// Receive records a delivery, which the caller acks. It returns the message's number, or -1 for an unknown payload.
func (l *Ledger) Receive(m jetstream.Msg) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	number, sequence, known := l.identify(m, len(l.records))
	if !known {
		l.foreign++
		return -1
	}
	r := &l.records[number]
	r.Deliveries, r.Delivered = append(r.Deliveries, sequence), cmp.Or(r.Delivered, time.Now())
	if !r.Confirmed.IsZero() && time.Since(r.Confirmed) >= l.cfg.InFlight {
		r.repeated, r.mayRepeat = r.repeated || !r.mayRepeat, false
	}
	return number
}

// Work is the handler of a worker. It acks in the background, so that no delivery is recorded later than it arrived. A
// message must not be delivered again once that ack is confirmed.
func (l *Ledger) Work(m jetstream.Msg) {
	number := l.Receive(m)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), confirmTimeout) //nolint:forbidigo // a handler has none
		defer cancel()
		if m.DoubleAck(ctx) == nil && number >= 0 {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.records[number].Confirmed = cmp.Or(l.records[number].Confirmed, time.Now())
		}
	}()
}

// AllowLateCopies permits one delivery after the confirmed ack for each message that no worker has received yet.
func (l *Ledger) AllowLateCopies() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.records {
		l.records[i].mayRepeat = len(l.records[i].Deliveries) == 0
	}
}

// SetPace changes [Config.Every].
func (l *Ledger) SetPace(every time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.every = every
}

func (l *Ledger) pace() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.every
}

// Acked returns the number of acknowledged messages.
func (l *Ledger) Acked() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked
}

// LastError returns the error of the last failed attempt, with its time.
func (l *Ledger) LastError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastErr
}

// Records returns the messages that were last sent at or after a time, in the order of their numbers.
func (l *Ledger) Records(since time.Time) (records []Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.records {
		if !l.records[i].Sent.Before(since) {
			records = append(records, l.records[i])
		}
	}
	return records
}
