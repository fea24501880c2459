package fair

import "iter"

const (
	// Quantum is how many bytes a lane may take in one round.
	Quantum = 64 << 10
	// MinCost is the least that an item counts, so a lane takes at most Quantum/MinCost items in one round.
	MinCost = 512
)

// Queue keeps items in order within each lane and takes the lanes in turn. The zero Queue is empty and ready.
// It is not safe for concurrent use.
type Queue[K comparable, T any] struct {
	lanes    map[K]*lane[K, T]
	ring     []*lane[K, T] // the lanes that hold items; the first one is being served
	n, bytes int
}

type lane[K comparable, T any] struct {
	key    K
	items  []item[T]
	bytes  int
	credit int
}

type item[T any] struct {
	value T
	size  int
}

// Len returns the number of items.
func (q *Queue[K, T]) Len() int { return q.n }

// Total returns the total size of the items.
func (q *Queue[K, T]) Total() int { return q.bytes }

// Bytes returns the total size of the items in a lane.
func (q *Queue[K, T]) Bytes(key K) int {
	if l := q.lanes[key]; l != nil {
		return l.bytes
	}
	return 0
}

// Has reports whether a lane holds an item.
func (q *Queue[K, T]) Has(key K) bool { return q.lanes[key] != nil }

// Push appends an item of a size in bytes to a lane.
func (q *Queue[K, T]) Push(key K, value T, size int) {
	l := q.lanes[key]
	if l == nil {
		if q.lanes == nil {
			q.lanes = make(map[K]*lane[K, T])
		}
		l = &lane[K, T]{key: key, credit: Quantum}
		q.lanes[key], q.ring = l, append(q.ring, l)
	}
	l.items = append(l.items, item[T]{value, size})
	l.bytes += size
	q.bytes += size
	q.n++
}

// Pop removes and returns the next item. The queue must not be empty.
func (q *Queue[K, T]) Pop() T {
	for q.ring[0].credit <= 0 {
		q.rotate()
	}
	l := q.ring[0]
	it := l.items[0]
	l.items[0] = item[T]{}
	l.items = l.items[1:]
	l.bytes -= it.size
	l.credit -= max(it.size, MinCost)
	q.bytes -= it.size
	q.n--
	if len(l.items) == 0 {
		delete(q.lanes, l.key)
		q.ring[0] = nil
		q.ring = q.ring[1:]
	}
	return it.value
}

// Yield ends the round of a lane early if it is the one being served, because its items took long.
func (q *Queue[K, T]) Yield(key K) {
	if len(q.ring) > 0 && q.ring[0].key == key {
		q.rotate()
	}
}

func (q *Queue[K, T]) rotate() {
	l := q.ring[0]
	l.credit = min(l.credit, 0) + Quantum
	if len(q.ring) > 1 {
		q.ring[0] = nil
		q.ring = append(q.ring[1:], l)
	}
}

// All iterates over the items, lane by lane and in order within each.
func (q *Queue[K, T]) All() iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, l := range q.ring {
			for _, it := range l.items {
				if !yield(it.value) {
					return
				}
			}
		}
	}
}
