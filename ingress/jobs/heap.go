package jobs

import "container/heap"

// heapItem is an element of a minHeap, which keeps the element's index up to date.
type heapItem[T any] interface {
	before(other T) bool
	setIndex(i int)
}

// minHeap is a heap whose first element is the least.
type minHeap[T heapItem[T]] struct{ items []T }

func (h *minHeap[T]) add(item T)   { heap.Push(h, item) }
func (h *minHeap[T]) remove(i int) { heap.Remove(h, i) }
func (h *minHeap[T]) fix(i int)    { heap.Fix(h, i) }

// first returns the least element, or the zero T if the heap is empty.
func (h *minHeap[T]) first() (item T) {
	if len(h.items) > 0 {
		item = h.items[0]
	}
	return item
}

// Len implements heap.Interface.
func (h *minHeap[T]) Len() int { return len(h.items) }

// Less implements heap.Interface.
func (h *minHeap[T]) Less(i, j int) bool { return h.items[i].before(h.items[j]) }

// Swap implements heap.Interface.
func (h *minHeap[T]) Swap(i, j int) {
	h.items[i], h.items[j] = h.items[j], h.items[i]
	h.items[i].setIndex(i)
	h.items[j].setIndex(j)
}

// Push implements heap.Interface.
func (h *minHeap[T]) Push(x any) {
	item, _ := x.(T)
	item.setIndex(len(h.items))
	h.items = append(h.items, item)
}

// Pop implements heap.Interface.
func (h *minHeap[T]) Pop() any {
	last := len(h.items) - 1
	item := h.items[last]
	clear(h.items[last:])
	h.items = h.items[:last]
	return item
}
