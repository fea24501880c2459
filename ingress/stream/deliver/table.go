package deliver

import "github.com/holdfast-mq/holdfast/storage/record"

// place is the structure in which a pending message waits.
type place uint8

const (
	placeNone       place = iota // its delivery is not sent yet
	placeWaitList                // in the list of ack waits
	placeWaitHeap                // in the heap: an ack wait that is due before the list's tail
	placeNakDelay                // in the heap: a nak that waits for its delay
	placeRedelivery              // in the redelivery queue
)

// slot is one pending message: the fields of its row, and its links in the pendingTable.
type slot struct {
	seq, firstConsumerSeq, lastConsumerSeq uint64
	deliveredAt, due                       int64
	deliveries                             uint32
	messageTime                            uint32 // low bits of the message's time; 0 if an earlier leader delivered it
	prev, next                             int32  // neighbours in its list; next also chains free slots
	heapIndex                              int32
	kind                                   record.PendingKind
	place                                  place
	dirty                                  bool   // the row has changed since the last TakeChange
	stored                                 bool   // a row may be in the store
	lateAck                                bool   // see Consumer.noteLateAck
	graces                                 uint8  // how often outages have prolonged this wait
	filterEpoch                            uint16 // Consumer.filterEpoch at the latest delivery
}

// orderEntry is an element of pendingTable.order. Its slot is 0 once the message is removed.
type orderEntry struct {
	seq  uint64
	slot int32
}

// slotList is a doubly linked list of slots. The index 0 ends the list.
type slotList struct{ head, tail int32 }

// pendingTable holds the pending messages of a consumer, each in a slot whose index never changes. Slot 0 is unused, so
// that the index 0 means none. Messages are added in ascending sequence, so the slice order stays sorted, and serves
// for lookup and iteration. The zero value is ready for use.
type pendingTable struct {
	slots   []slot
	free    int32 // first free slot
	order   []orderEntry
	head    int // first live element of order
	removed int // removed elements of order at or above head
	count   int // pending messages

	ackWaits     slotList // by due time
	redeliveries slotList // in order of redelivery
	heap         []int32  // min-heap of slots, by due time
	// scratch is a reusable buffer for callers that collect slots.
	scratch []int32

	queued      int // in the redelivery queue
	redelivered int // delivered more than once
}

func (t *pendingTable) at(i int32) *slot { return &t.slots[i] }

// find returns the slot of seq, 0 if it is not pending.
func (t *pendingTable) find(seq uint64) int32 {
	if i, ok := t.search(seq); ok {
		return t.order[i].slot
	}
	return 0
}

// search returns the first position in order at or above seq, and whether it holds the pending message seq.
func (t *pendingTable) search(seq uint64) (int, bool) {
	lo, hi := t.head, len(t.order)
	for lo < hi {
		if mid := int(uint(lo+hi) >> 1); t.order[mid].seq < seq {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo, lo < len(t.order) && t.order[lo].seq == seq && t.order[lo].slot != 0
}

// add allocates a slot for seq, which must be above every sequence added before.
func (t *pendingTable) add(seq uint64) int32 {
	i := t.free
	if i != 0 {
		t.free = t.slots[i].next
	} else {
		if len(t.slots) == 0 {
			t.slots = append(t.slots, slot{})
		}
		i = int32(len(t.slots))
		t.slots = append(t.slots, slot{})
	}
	t.slots[i] = slot{seq: seq}
	t.order = append(t.order, orderEntry{seq, i})
	t.count++
	return i
}

// remove deletes a message from the table and frees its slot.
func (t *pendingTable) remove(i int32) {
	s := t.at(i)
	t.unlink(i)
	if s.deliveries > 1 {
		t.redelivered--
	}
	if at, ok := t.search(s.seq); ok {
		t.order[at].slot = 0
		t.removed++
	}
	t.count--
	*s = slot{next: t.free}
	t.free = i
	t.compactOrder()
}

// compactOrder drops the removed entries of order once they outnumber the live entries by more than a few.
func (t *pendingTable) compactOrder() {
	for t.head < len(t.order) && t.order[t.head].slot == 0 {
		t.head++
		t.removed--
	}
	const few = 64
	if t.head+t.removed <= t.count+few {
		return
	}
	live := t.order[:0]
	for _, r := range t.order[t.head:] {
		if r.slot != 0 {
			live = append(live, r)
		}
	}
	t.order = live
	t.head, t.removed = 0, 0
}

// lowest returns the slot of the lowest sequence, 0 if none is pending.
func (t *pendingTable) lowest() int32 {
	if t.count == 0 {
		return 0
	}
	return t.order[t.head].slot
}

// unlink removes a slot from the list or heap in which it waits.
func (t *pendingTable) unlink(i int32) {
	s := t.at(i)
	switch s.place {
	case placeWaitList:
		t.listRemove(&t.ackWaits, s)
	case placeRedelivery:
		t.listRemove(&t.redeliveries, s)
		t.queued--
	case placeWaitHeap, placeNakDelay:
		t.heapRemove(int(s.heapIndex))
	case placeNone:
	}
	s.place, s.graces = placeNone, 0
}

func (t *pendingTable) listRemove(l *slotList, s *slot) {
	if s.prev != 0 {
		t.slots[s.prev].next = s.next
	} else {
		l.head = s.next
	}
	if s.next != 0 {
		t.slots[s.next].prev = s.prev
	} else {
		l.tail = s.prev
	}
	s.prev, s.next = 0, 0
}

func (t *pendingTable) listAppend(l *slotList, i int32, p place) {
	s := t.at(i)
	s.prev, s.next = l.tail, 0
	s.place = p
	if l.tail != 0 {
		t.slots[l.tail].next = i
	} else {
		l.head = i
	}
	l.tail = i
}

// schedule makes a slot wait for its due time. Most ack waits arrive in the order of their due times, and are appended
// to a list. The others go to a heap. So do delayed naks, because a long delay at the list's tail would force all ack
// waits into the heap.
func (t *pendingTable) schedule(i int32) {
	t.unlink(i)
	s := t.at(i)
	if s.kind != record.PendingNak && (t.ackWaits.tail == 0 || t.at(t.ackWaits.tail).due <= s.due) {
		t.listAppend(&t.ackWaits, i, placeWaitList)
		return
	}
	s.place, s.heapIndex = placeWaitHeap, int32(len(t.heap))
	if s.kind == record.PendingNak {
		s.place = placeNakDelay
	}
	t.heap = append(t.heap, i)
	t.siftUp(int(s.heapIndex))
}

// requeue puts a slot at the end of the redelivery queue.
func (t *pendingTable) requeue(i int32) {
	t.unlink(i)
	t.listAppend(&t.redeliveries, i, placeRedelivery)
	t.queued++
}

// firstDue returns the slot with the earliest due time, or 0 if none is scheduled.
func (t *pendingTable) firstDue() int32 {
	i := t.ackWaits.head
	if len(t.heap) > 0 && (i == 0 || t.at(t.heap[0]).due < t.at(i).due) {
		i = t.heap[0]
	}
	return i
}

func (t *pendingTable) less(a, b int) bool { return t.at(t.heap[a]).due < t.at(t.heap[b]).due }

func (t *pendingTable) swap(a, b int) {
	t.heap[a], t.heap[b] = t.heap[b], t.heap[a]
	t.at(t.heap[a]).heapIndex, t.at(t.heap[b]).heapIndex = int32(a), int32(b)
}

func (t *pendingTable) siftUp(i int) {
	for i > 0 {
		p := (i - 1) / 2
		if !t.less(i, p) {
			return
		}
		t.swap(i, p)
		i = p
	}
}

func (t *pendingTable) siftDown(i int) {
	for {
		k := 2*i + 1
		if k >= len(t.heap) {
			return
		}
		if k+1 < len(t.heap) && t.less(k+1, k) {
			k++
		}
		if !t.less(k, i) {
			return
		}
		t.swap(k, i)
		i = k
	}
}

func (t *pendingTable) heapRemove(i int) {
	last := len(t.heap) - 1
	t.swap(i, last)
	t.heap = t.heap[:last]
	if i < last {
		t.siftDown(i)
		t.siftUp(i)
	}
}
