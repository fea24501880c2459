package main

import (
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

type ackRecorder struct {
	jetstream.Msg
	number int
	acked  *[]int
}

func (m ackRecorder) Ack() error {
	*m.acked = append(*m.acked, m.number)
	return nil
}

func TestShufflerAcksOutOfOrderAndTheFirstLast(t *testing.T) {
	t.Parallel()
	const n = 2*shuffleGroup + 7
	var s shuffler
	var acked []int
	for i := range n {
		s.add(ackRecorder{number: i, acked: &acked})
	}
	if len(acked) != 2*shuffleGroup || slices.IsSorted(acked) || slices.Contains(acked, 0) {
		t.Errorf("acks before the end: %v", acked)
	}
	s.ackRest()
	if distinct := slices.Compact(slices.Sorted(slices.Values(acked))); len(distinct) != n || acked[n-1] != 0 {
		t.Errorf("all acks: %v", acked)
	}
}
