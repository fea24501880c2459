package stats

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

const (
	// SlotLength is the time that a Slot covers.
	SlotLength = 5 * time.Minute
	// maxWindow is how far the slots reach back, and ringSlots is their number with the current one.
	maxWindow = 24 * time.Hour
	ringSlots = uint32(maxWindow/SlotLength) + 1
	// maxSlotTasks bounds the names in a slot. They exceed MaxTasks if the Table has changed its names meanwhile.
	maxSlotTasks = MaxTasks + maxCandidates
)

// Rows are the planned rows of a queue.
type Rows interface {
	Get(key []byte) (value []byte, ok bool)
	Put(key, value []byte)
}

// Slot holds the counts of a queue for one period of SlotLength, or for a part of that period.
type Slot struct {
	Number uint32
	// Depth counts the stored jobs at the start of the slot. A slot in which nothing changed has no row, so this is also
	// the depth at the end of the earlier slots, back to the previous row.
	Depth jsapi.JobCounts

	tasks     Tallies
	rejected  uint64
	rejection *jsapi.JobRejection // is stored in the Summary
}

// SlotAt returns the number of the slot that holds a time.
func SlotAt(now int64) uint32 { return uint32(now / int64(SlotLength)) }

func startOf(slot uint32) time.Time { return time.Unix(0, int64(slot)*int64(SlotLength)).UTC() }

func slotKey(number uint32) []byte {
	return binary.BigEndian.AppendUint16([]byte{rowkind.StatsSlot}, uint16(number%ringSlots))
}

// Empty reports whether nothing was counted.
func (s *Slot) Empty() bool { return len(s.tasks) == 0 && s.rejected == 0 }

// Save adds a result of Table.Take to the rows.
func Save(rows Rows, part *Slot) {
	value, _ := rows.Get(slotKey(part.Number))
	slot := decodeSlot(value)
	if slot == nil || slot.Number != part.Number { // the ring still holds the slot of the day before
		slot = &Slot{Number: part.Number, Depth: part.Depth, tasks: Tallies{}}
	}
	slot.rejected += part.rejected
	for name, t := range part.tasks {
		if slot.tasks[name] == nil && len(slot.tasks) >= maxSlotTasks {
			name = jsapi.JobOtherTasks
		}
		slot.tasks.forTask(name).add(t)
	}
	rows.Put(slotKey(slot.Number), slot.encode())
	if !part.Empty() {
		rows.Put([]byte{rowkind.StatsSummary}, ReadSummary(rows, part).encode())
	}
}

func (s *Slot) encode() []byte {
	d := &s.Depth
	b := codec.AppendUvarints(nil, uint64(s.Number), d.Blocked, d.Waiting, d.Delayed, d.Ready, d.Running, d.Dead, s.rejected)
	for _, name := range slices.Sorted(maps.Keys(s.tasks)) {
		t := s.tasks[name]
		b = codec.AppendUvarints(codec.AppendField(b, name), t.Enqueued, t.Done, t.Failed, t.Dead, t.Cancelled)
		for _, h := range [...]*Histogram{&t.Wait, &t.Run} {
			b = codec.AppendUvarints(codec.AppendUvarints(b, uint64(h.first), uint64(len(h.counts))), h.counts...)
		}
	}
	return b
}

// decodeSlot returns nil for a row that is missing or invalid.
func decodeSlot(value []byte) *Slot {
	d := codec.Reader{Rest: value}
	s := &Slot{Number: uint32(d.Uvarint()), tasks: Tallies{}}
	d.Uvarints(&s.Depth.Blocked, &s.Depth.Waiting, &s.Depth.Delayed, &s.Depth.Ready, &s.Depth.Running, &s.Depth.Dead)
	s.rejected = d.Uvarint()
	for len(d.Rest) > 0 {
		t := s.tasks.forTask(d.Text())
		d.Uvarints(&t.Enqueued, &t.Done, &t.Failed, &t.Dead, &t.Cancelled)
		t.Wait, t.Run = readHistogram(&d), readHistogram(&d)
	}
	if d.Failed {
		return nil
	}
	return s
}

func readHistogram(d *codec.Reader) Histogram {
	first, size := d.Uvarint(), d.Uvarint()
	if first > bucketCount || size > bucketCount-first {
		d.Fail()
		return Histogram{}
	}
	h := Histogram{first: int(first), counts: make([]uint64, size)}
	for i := range h.counts {
		h.counts[i] = d.Uvarint()
	}
	return h
}
