package ledger

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

type delivery struct {
	jetstream.Msg

	data     []byte
	sequence uint64
}

func (d delivery) Data() []byte                  { return d.data }
func (delivery) DoubleAck(context.Context) error { return nil }
func (d delivery) Metadata() (*jetstream.MsgMetadata, error) {
	return &jetstream.MsgMetadata{Sequence: jetstream.SequencePair{Stream: d.sequence}}, nil
}

func TestEachViolationIsCounted(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		deliveries []uint64 // of the only message, which is acknowledged as 7
		change     string
		lateCopies bool
		want       [4]int // lost, stored twice, repeated, foreign
	}{
		"correct":              {deliveries: []uint64{7}},
		"lost":                 {want: [4]int{1, 0, 0, 0}},
		"at another sequence":  {deliveries: []uint64{8}, want: [4]int{1, 0, 0, 0}},
		"changed":              {deliveries: []uint64{7}, change: "x", want: [4]int{1, 0, 0, 1}},
		"stored twice":         {deliveries: []uint64{7, 8}, want: [4]int{0, 1, 0, 0}},
		"repeated":             {deliveries: []uint64{7, 7}, want: [4]int{0, 0, 1, 0}},
		"an allowed late copy": {deliveries: []uint64{7, 7}, lateCopies: true},
		"two late copies":      {deliveries: []uint64{7, 7, 7}, lateCopies: true, want: [4]int{0, 0, 1, 0}},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := New(Config{Subject: "s", Every: time.Hour})
			_ = l.Start(t.Context(), func(context.Context, *nats.Msg) (uint64, error) { return 7, nil })() // it has no deadline
			if c.lateCopies {
				l.AllowLateCopies()
			}
			for _, sequence := range c.deliveries {
				l.Work(delivery{data: append(l.payload(0), c.change...), sequence: sequence})
				synctest.Wait()
			}
			r := l.CheckDeliveries()
			if [4]int{r.Lost, r.StoredTwice, r.Repeated, r.Foreign} != c.want || (r.Err() == nil) != (c.want == [4]int{}) {
				t.Errorf("%s: %v, %v", name, r, r.Err())
			}
		})
	}
}
