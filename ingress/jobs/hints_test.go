package jobs

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testseed"
)

func TestBatchIsHintedAsTwoRanges(t *testing.T) {
	t.Parallel()
	for n, want := range map[int]int{minHintedRows - 1: 0, minHintedRows: 2 * minHintedRows} {
		q := newQueue(t, Config{})
		q.measure(func() {
			for range n + 1 {
				q.publishUnpacked()
			}
			for range n {
				q.ack(q.fetch())
			}
			q.fetch() // its lease stays
			q.publishUnpacked()
		})
		if got := q.rows.hinted; got < want || got > want+minHintedRows || q.rows.misjudged > 0 {
			t.Errorf("%d jobs: %d rows hinted, %d of them live, want %d", n, got, q.rows.misjudged, want)
		}
	}
}

func TestHintsNeverCoverALiveRow(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(testseed.Pick(t), 3))
	q := newQueue(t, Config{})
	var held []Delivery
	for range 40 {
		for range rng.IntN(6 * minHintedRows) {
			q.publish(Job{}, time.Nanosecond+time.Duration(rng.IntN(50)/49*rng.IntN(20))*time.Millisecond)
		}
		q.wait(time.Millisecond)
		for range rng.IntN(6 * minHintedRows) {
			if d := q.fetch(); d.Seq != 0 {
				held = append(held, d)
			}
		}
		var kept []Delivery
		for _, d := range held {
			switch rng.IntN(200) {
			case 0:
				kept = append(kept, d)
			case 1:
				q.Return(d.Seq, d.ConsumerSeq, q.now) // back to before the head
			case 2:
				q.Nak(d.Seq, d.ConsumerSeq, 0, q.now)
			default:
				q.ack(d)
			}
		}
		held = kept
		q.Flush()
	}
	if q.rows.hinted == 0 || q.rows.misjudged > 0 {
		t.Errorf("%d rows were hinted, and %d of them were live", q.rows.hinted, q.rows.misjudged)
	}
}
