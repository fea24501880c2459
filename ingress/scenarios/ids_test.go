package scenarios_test

import (
	"fmt"
	"math"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (n *node) publishID(id string) string { return n.Publish("s.a", header("Nats-Msg-Id", id), "x") }

func duplicateOf(seq int) string {
	return fmt.Sprintf(`{"stream":"S","seq":%d,"duplicate": true}`, seq)
}

func TestIDsLastForTheirWindowAndLeaveWithinAnother(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		const perWindow, pause = 12, 5 * time.Second
		n.CreateStream(m{"duplicate_window": perWindow * pause})
		for i := range 10 * perWindow {
			// Each ID is used again as soon as it has left the window.
			n.WantAck(n.publishID(strconv.Itoa(i%perWindow)), fmt.Sprintf(`{"stream":"S","seq":%d}`, i+1))
			if oldest := i - perWindow + 1; oldest >= 0 {
				n.WantAck(n.publishID(strconv.Itoa(oldest%perWindow)), duplicateOf(oldest+1))
			}
			if got := n.Group.Census(t)["id"]; got > 2*perWindow+1 {
				t.Fatalf("%d IDs are stored after message %d", got, i+1)
			}
			pass(pause + time.Millisecond)
		}
		pass(perWindow * pause)
		quiet := n.Group.Applied()
		pass(time.Hour)
		if ids, entries := n.Group.Census(t)["id"], n.Group.Applied()-quiet; ids != 0 || entries != 0 {
			t.Errorf("an idle stream has %d IDs and wrote %d entries", ids, entries)
		}
	})
}

func TestIDsOfTheFirstReleaseLastForTheirWindow(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"duplicate_window": time.Minute})
		n.storeIDRows("old")
		pass(30 * time.Second)
		n.WantAck(n.publishID("new"), `{"stream":"S","seq":2}`)
		n.WantAck(n.publishID("old"), duplicateOf(1))
		pass(31 * time.Second)
		n.WantAck(n.publishID("new"), duplicateOf(2))
		n.WantAck(n.publishID("old"), `{"stream":"S","seq":3}`)
		n.WantAck(n.publishID("old"), duplicateOf(3))
		pass(2 * time.Minute)
		if got := n.Group.Census(t)["id"]; got != 0 {
			t.Errorf("%d rows of IDs are left", got)
		}
	})
}

// storeIDRows stores a message for each ID, with the ID in a row of its own, as release 0.1.0 did.
func (n *node) storeIDRows(ids ...string) {
	for range ids {
		n.Hub.Client.Inject(Msg{Subject: "s.a"})
	}
	wait()
	n.EditStore(func(b *storage.Batch) {
		err := n.Group.Store.ScanRows(1, 0, math.MaxUint64, func(seq uint64, row []byte) bool {
			at, _ := record.MessageTime(row)
			b.PutDedup(1, publish.DedupKey([]byte(ids[seq-1])), seq, at)
			return true
		})
		if err != nil {
			n.T.Fatal(err)
		}
	})
}
