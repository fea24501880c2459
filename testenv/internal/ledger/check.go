package ledger

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

const (
	timeFormat  = "15:04:05.000"
	maxExamples = 5
	readTimeout = 30 * time.Second
)

// A Result counts the violations that a check has found.
type Result struct {
	Acked, Retries, Redelivered int
	// Lost messages were acknowledged, and are not at their sequence. Repeated ones were delivered after a confirmed ack.
	// Foreign ones have a payload that was never published.
	Lost, StoredTwice, Repeated, Foreign, Reordered int

	examples []string
}

func (r *Result) String() string {
	return fmt.Sprintf("messages: %d acknowledged, %d lost, %d stored twice, %d redelivered, %d publishes retried",
		r.Acked, r.Lost, r.StoredTwice, r.Redelivered, r.Retries)
}

// Err describes the violations. A check without an acknowledged message also fails.
func (r *Result) Err() error {
	if r.Acked == 0 {
		return errors.New("no message was acknowledged")
	}
	if r.Lost+r.StoredTwice+r.Repeated+r.Foreign+r.Reordered == 0 {
		return nil
	}
	return fmt.Errorf("%v, %d delivered after a confirmed ack, %d with an unknown payload, %d out of order; such as %q",
		r, r.Repeated, r.Foreign, r.Reordered, r.examples)
}

// add checks one message, whose Deliveries are the sequences at which it was found.
func (r *Result) add(number int, record *Record) {
	found := record.Deliveries
	var violation *int
	if record.Sequence != 0 {
		r.Acked++
	}
	r.Redelivered += max(len(found)-1, 0)
	switch {
	case record.Sequence != 0 && !slices.Contains(found, record.Sequence):
		violation = &r.Lost
	case len(found) > 0 && slices.Min(found) != slices.Max(found):
		violation = &r.StoredTwice
	case record.repeated:
		violation = &r.Repeated
	default:
		return
	}
	*violation++
	if len(r.examples) < maxExamples {
		r.examples = append(r.examples, fmt.Sprintf("message %d: acknowledged as %d at %s, found at %v",
			number, record.Sequence, record.Stored.Format(timeFormat), found))
	}
}

// CheckDeliveries compares the acknowledged messages with those that workers have received. The queue must be drained.
func (l *Ledger) CheckDeliveries() *Result {
	l.mu.Lock()
	defer l.mu.Unlock()
	result := &Result{Retries: l.retries, Foreign: l.foreign}
	for number := range l.records {
		result.add(number, &l.records[number])
	}
	return result
}

// CheckStream reads the messages of a ledger with one publisher from a stream. The first count must be there, in order.
// An error means that the stream could not be read.
func (l *Ledger) CheckStream(ctx context.Context, s jetstream.Stream, count int) (*Result, error) {
	info, err := s.Info(ctx, jetstream.WithSubjectFilter(l.cfg.Subject))
	if err != nil {
		return nil, err
	}
	reader, err := s.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{FilterSubjects: []string{l.cfg.Subject}})
	if err != nil {
		return nil, err
	}
	messages, err := reader.Messages()
	if err != nil {
		return nil, err
	}
	defer messages.Stop()
	records, result, last := l.Records(time.Time{}), new(Result), 0
	found := make([][]uint64, len(records))
	for range info.State.Subjects[l.cfg.Subject] {
		m, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			return nil, fmt.Errorf("reading after message %d: %w", last, err)
		}
		number, sequence, known := l.identify(m, len(records))
		if !known {
			result.Foreign++
			continue
		}
		if number < last {
			result.Reordered++
		}
		last, found[number] = number, append(found[number], sequence)
	}
	for number := range records {
		record := &Record{Stored: records[number].Stored, Deliveries: found[number]}
		if number < count {
			record.Sequence = records[number].Sequence
		}
		result.add(number, record)
	}
	return result, nil
}

// RequireStored fails the test unless [Ledger.CheckStream] finds no violation. It reads again after a leader change.
func (l *Ledger) RequireStored(tb testing.TB, s jetstream.Stream, count int) {
	tb.Helper()
	var result *Result
	poll.For(tb, "reading "+l.cfg.Subject, func() (err error) {
		ctx, cancel := context.WithTimeout(tb.Context(), readTimeout)
		defer cancel()
		result, err = l.CheckStream(ctx, s, count)
		return err
	})
	if err := result.Err(); err != nil {
		tb.Fatalf("%s: %v", l.cfg.Subject, err)
	}
}

// LongestPause returns the longest time without an event that began within a period, and when it began. The event of a
// record is one of its times.
func LongestPause(
	records []Record, from, to time.Time, event func(*Record) time.Time,
) (longest time.Duration, began time.Time) {
	times := []time.Time{from}
	for i := range records {
		if at := event(&records[i]); at.After(from) {
			times = append(times, at)
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	for i := 1; i < len(times) && !times[i-1].After(to); i++ {
		if pause := times[i].Sub(times[i-1]); pause > longest {
			longest, began = pause, times[i-1]
		}
	}
	return longest, began
}
