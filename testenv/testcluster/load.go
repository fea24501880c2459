package testcluster

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/ledger"
)

// A Load publishes numbered messages one after the other, each until it is acknowledged.
type Load struct {
	ledger *ledger.Ledger
	stop   func() error
}

// StartLoad publishes to a subject without a pause, until [Load.Stop] or the end of the test.
func StartLoad(tb testing.TB, js jetstream.JetStream, subject string) *Load {
	tb.Helper()
	l := &Load{ledger: ledger.New(ledger.Config{Subject: subject})}
	l.stop = l.ledger.Start(tb.Context(), ledger.Through(js))
	tb.Cleanup(l.Stop)
	return l
}

// Stop waits for the publish in flight.
func (l *Load) Stop() { _ = l.stop() } // without a deadline, there is no error

// Acked returns the number of acknowledged messages.
func (l *Load) Acked() int { return l.ledger.Acked() }

// Check fails the test unless a stream holds the first count messages, unchanged, once each and in order.
func (l *Load) Check(tb testing.TB, s jetstream.Stream, count int) {
	tb.Helper()
	l.ledger.RequireStored(tb, s, count)
}
