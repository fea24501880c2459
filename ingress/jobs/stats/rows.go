package stats

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The kinds of the rows.
const (
	KindSlot = iota + 144
	KindSummary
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
	return binary.BigEndian.AppendUint16([]byte{KindSlot}, uint16(number%ringSlots))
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
		rows.Put([]byte{KindSummary}, ReadSummary(rows, part).encode())
	}
}

func (s *Slot) encode() []byte {
	d := &s.Depth
	b := appendNumbers(nil, uint64(s.Number), d.Blocked, d.Waiting, d.Delayed, d.Ready, d.Running, d.Dead, s.rejected)
	for _, name := range slices.Sorted(maps.Keys(s.tasks)) {
		t := s.tasks[name]
		b = appendNumbers(appendText(b, name), t.Enqueued, t.Done, t.Failed, t.Dead, t.Cancelled)
		for _, h := range [...]*Histogram{&t.Wait, &t.Run} {
			b = appendNumbers(appendNumbers(b, uint64(h.first), uint64(len(h.counts))), h.counts...)
		}
	}
	return b
}

// decodeSlot returns nil for a row that is missing or invalid.
func decodeSlot(value []byte) *Slot {
	d := decoder{rest: value}
	s := &Slot{Number: uint32(d.readNumber()), tasks: Tallies{}}
	d.readNumbers(&s.Depth.Blocked, &s.Depth.Waiting, &s.Depth.Delayed, &s.Depth.Ready, &s.Depth.Running, &s.Depth.Dead)
	s.rejected = d.readNumber()
	for len(d.rest) > 0 {
		t := s.tasks.forTask(d.readText())
		d.readNumbers(&t.Enqueued, &t.Done, &t.Failed, &t.Dead, &t.Cancelled)
		t.Wait, t.Run = d.readHistogram(), d.readHistogram()
	}
	if d.bad {
		return nil
	}
	return s
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func appendText(b []byte, text string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}

// decoder reads a row. After an error it is empty, and returns zeros.
type decoder struct {
	rest []byte
	bad  bool
}

func (d *decoder) fail() { d.rest, d.bad = nil, true }

func (d *decoder) readNumber() uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 {
		d.fail()
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *decoder) readNumbers(all ...*uint64) {
	for _, n := range all {
		*n = d.readNumber()
	}
}

func (d *decoder) readText() string {
	size := d.readNumber()
	if size > uint64(len(d.rest)) {
		d.fail()
		return ""
	}
	text := string(d.rest[:size])
	d.rest = d.rest[size:]
	return text
}

func (d *decoder) readHistogram() Histogram {
	first, size := d.readNumber(), d.readNumber()
	if first > bucketCount || size > bucketCount-first {
		d.fail()
		return Histogram{}
	}
	h := Histogram{first: int(first), counts: make([]uint64, size)}
	for i := range h.counts {
		h.counts[i] = d.readNumber()
	}
	return h
}
