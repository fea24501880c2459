package integration

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/disk"
)

// TestLoadFillsTheDisk: publishers that are as fast as they can be are refused before any write finds the disk full, and
// a purge, or workers, make the room that they need to go on.
func TestLoadFillsTheDisk(t *testing.T) {
	if !fullSize {
		t.Skip("writes gigabytes; set SOAK=1")
	}
	t.Parallel()
	for name, makeRoom := range map[string]func(t *testing.T, s jetstream.Stream, n int){
		"purge": func(t *testing.T, s jetstream.Stream, _ int) {
			t.Helper()
			// A leader that runs low first transfers its group, and a purge at that moment is told to try again.
			unknown := &jetstream.APIError{ErrorCode: jetstream.ErrorCode(jsapi.CodeClusterNotAvail)}
			ctx := bounded(t)
			err := s.Purge(ctx)
			for errors.Is(err, unknown) {
				err = s.Purge(ctx)
			}
			noError(t, err)
		},
		"work": workOff,
	} {
		t.Run(name, func(t *testing.T) {
			const room, size = 160 << 20, 100 << 10
			d := newFullDisks(t, 3, disk.DefaultMinFree) // more than is written between two looks, on a slow machine, too
			s, err := d.js.CreateStream(bounded(t), jetstream.StreamConfig{
				Name: "W", Subjects: []string{"w"}, Replicas: 3, Retention: jetstream.WorkQueuePolicy,
			})
			if err != nil {
				t.Fatal(err)
			}
			for _, q := range d.disks {
				q.Fill(disk.DefaultMinFree + room)
			}
			acked := d.pour("w", size)
			for i, q := range d.disks {
				if used, fails := q.Used(); fails > 0 {
					t.Errorf("%s found its disk full %d times, with %d MiB", d.Nodes[i].ID(), fails, used>>20)
				}
			}
			if info, err := s.Info(bounded(t)); err != nil || info.State.Msgs != uint64(acked) {
				t.Fatalf("%+v, %v: want the %d messages that were acknowledged", info, err, acked)
			}
			makeRoom(t, s, acked)
			begin := time.Now()
			d.mustPublish(1, size)
			t.Logf("%d messages were stored; publishes go on %v after there is room", acked, time.Since(begin))
			d.running()
		})
	}
}

// pour publishes messages of a size to a subject until one is refused for want of space, and returns how many were stored.
func (d *fullDisks) pour(subject string, size int) (acked int) {
	d.t.Helper()
	random := rand.NewChaCha8([32]byte{}) // what compresses takes no room
	for {
		futures := make([]jetstream.PubAckFuture, 50)
		for i := range futures {
			body := make([]byte, size)
			_, _ = random.Read(body) // never fails
			var err error
			futures[i], err = d.js.PublishAsync(subject, body)
			if err != nil {
				d.t.Fatal(err)
			}
		}
		var last error
		for _, f := range futures {
			select {
			case <-f.Ok():
				acked++
			case last = <-f.Err():
			case <-bounded(d.t).Done():
				d.t.Fatal("a publish without an answer")
			}
		}
		if refused(last) {
			return acked
		} else if last != nil {
			d.t.Fatal(last)
		}
	}
}

// workOff consumes the n messages of a work queue.
func workOff(t *testing.T, s jetstream.Stream, n int) {
	t.Helper()
	c, err := s.CreateConsumer(bounded(t), jetstream.ConsumerConfig{Durable: "w", AckPolicy: jetstream.AckExplicitPolicy})
	if err != nil {
		t.Fatal(err)
	}
	for n > 0 {
		b, err := c.Fetch(100, jetstream.FetchMaxWait(soon))
		if err != nil {
			t.Fatal(err)
		}
		got := 0
		for m := range b.Messages() {
			if err := m.Ack(); err != nil {
				t.Fatal(err)
			}
			got++
		}
		n -= got
		if got == 0 && !errors.Is(b.Error(), jetstream.ErrConsumerLeadershipChanged) {
			t.Fatalf("%d messages were not delivered: %v", n, b.Error())
		}
	}
}
