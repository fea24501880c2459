package seglog

// tail keeps the newest entries in memory, oldest first, in a ring. It holds a gapless range that ends at the
// log's last entry, or nothing.
type tail struct {
	budget int64
	bytes  int64
	ring   []Entry // its length is a power of two
	head   int
	count  int
}

const minRing = 64

// tailCost is an entry's share of the budget: its bytes, plus an allowance for the Entry itself.
func tailCost(e *Entry) int64 { return int64(len(e.Ext)+len(e.Data)) + 96 }

func (t *tail) entryAt(i int) *Entry { return &t.ring[(t.head+i)&(len(t.ring)-1)] }

func (t *tail) pushBack(e *Entry) {
	cost := tailCost(e)
	if cost > t.budget {
		t.clear()
		return
	}
	for t.bytes+cost > t.budget {
		t.popFront()
	}
	if t.count == len(t.ring) {
		t.grow()
	}
	t.count++
	*t.entryAt(t.count - 1) = *e
	t.bytes += cost
}

func (t *tail) grow() {
	ring := make([]Entry, max(minRing, 2*len(t.ring)))
	for i := range t.count {
		ring[i] = *t.entryAt(i)
	}
	t.ring, t.head = ring, 0
}

func (t *tail) popFront() {
	e := t.entryAt(0)
	t.bytes -= tailCost(e)
	*e = Entry{}
	t.head = (t.head + 1) & (len(t.ring) - 1)
	t.count--
}

func (t *tail) popBack() {
	e := t.entryAt(t.count - 1)
	t.bytes -= tailCost(e)
	*e = Entry{}
	t.count--
}

func (t *tail) dropFrom(from uint64) {
	for t.count > 0 && t.entryAt(t.count-1).Index >= from {
		t.popBack()
	}
}

func (t *tail) dropBelow(first uint64) {
	for t.count > 0 && t.entryAt(0).Index < first {
		t.popFront()
	}
}

func (t *tail) clear() {
	*t = tail{budget: t.budget}
}

// get copies the entry at index to e, and reports whether the tail has it. The slices are shared, not copied.
func (t *tail) get(index uint64, e *Entry) bool {
	if t.count == 0 {
		return false
	}
	first := t.entryAt(0).Index
	if index < first || index >= first+uint64(t.count) {
		return false
	}
	*e = *t.entryAt(int(index - first))
	return true
}
