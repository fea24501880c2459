package jobs

import "container/heap"

// heapItem is an element of a ranking, which keeps the element's index up to date.
type heapItem[T any] interface {
	before(other T) bool
	setIndex(i int)
}

// minHeap is a heap whose first element is the least.
type minHeap[T heapItem[T]] struct{ items []T }

func (r *minHeap[T]) add(item T)   { heap.Push(r, item) }
func (r *minHeap[T]) remove(i int) { heap.Remove(r, i) }
func (r *minHeap[T]) fix(i int)    { heap.Fix(r, i) }

// first returns the zero T if the ranking is empty.
func (r *minHeap[T]) first() (item T) {
	if len(r.items) > 0 {
		item = r.items[0]
	}
	return item
}

// Len implements heap.Interface.
func (r *minHeap[T]) Len() int { return len(r.items) }

// Less implements heap.Interface.
func (r *minHeap[T]) Less(i, j int) bool { return r.items[i].before(r.items[j]) }

// Swap implements heap.Interface.
func (r *minHeap[T]) Swap(i, j int) {
	r.items[i], r.items[j] = r.items[j], r.items[i]
	r.items[i].setIndex(i)
	r.items[j].setIndex(j)
}

// Push implements heap.Interface.
func (r *minHeap[T]) Push(x any) {
	item, _ := x.(T)
	item.setIndex(len(r.items))
	r.items = append(r.items, item)
}

// Pop implements heap.Interface.
func (r *minHeap[T]) Pop() any {
	last := len(r.items) - 1
	item := r.items[last]
	clear(r.items[last:])
	r.items = r.items[:last]
	return item
}
