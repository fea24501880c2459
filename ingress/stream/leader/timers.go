package leader

// Timers is a min-heap of timers by deadline. Each timer is in it at most once.
type Timers struct {
	heap []deadline
	at   map[Timer]int // index in heap
}

type deadline struct {
	due  int64
	item Timer
}

// Timer is something with a deadline in cluster time.
type Timer interface{ Due(now int64) }

// Len returns the number of timers that are set.
func (d *Timers) Len() int { return len(d.heap) }

// All returns the timers that are set, in no order.
func (d *Timers) All() []Timer {
	all := make([]Timer, len(d.heap))
	for i := range d.heap {
		all[i] = d.heap[i].item
	}
	return all
}

// Set makes item fall due at a time; 0 removes it.
func (d *Timers) Set(item Timer, due int64) {
	i, ok := d.at[item]
	switch {
	case due == 0 && ok:
		d.remove(i)
	case due == 0:
	case ok:
		d.heap[i].due = due
		d.fix(i)
	default:
		d.heap = append(d.heap, deadline{due, item})
		d.at[item] = len(d.heap) - 1
		d.up(len(d.heap) - 1)
	}
}

// At returns when item falls due, 0 if it is not set.
func (d *Timers) At(item Timer) int64 {
	if i, ok := d.at[item]; ok {
		return d.heap[i].due
	}
	return 0
}

// Next returns the earliest time, 0 if there is none.
func (d *Timers) Next() int64 {
	if len(d.heap) == 0 {
		return 0
	}
	return d.heap[0].due
}

// Pop removes and returns the earliest item due up to now.
func (d *Timers) Pop(now int64) (item Timer, ok bool) { //nolint:ireturn // timers are of many types
	if len(d.heap) == 0 || d.heap[0].due > now {
		return item, false
	}
	item = d.heap[0].item
	d.remove(0)
	return item, true
}

func (d *Timers) remove(i int) {
	last := len(d.heap) - 1
	delete(d.at, d.heap[i].item)
	if i != last {
		d.heap[i] = d.heap[last]
		d.at[d.heap[i].item] = i
	}
	d.heap[last] = deadline{}
	d.heap = d.heap[:last]
	if i < last {
		d.fix(i)
	}
}

func (d *Timers) fix(i int) {
	if !d.up(i) {
		d.down(i)
	}
}

func (d *Timers) up(i int) bool {
	moved := false
	for i > 0 {
		parent := (i - 1) / 2
		if d.heap[parent].due <= d.heap[i].due {
			break
		}
		d.swap(i, parent)
		i, moved = parent, true
	}
	return moved
}

func (d *Timers) down(i int) {
	for {
		least := i
		l, r := 2*i+1, 2*i+2
		if l < len(d.heap) && d.heap[l].due < d.heap[least].due {
			least = l
		}
		if r < len(d.heap) && d.heap[r].due < d.heap[least].due {
			least = r
		}
		if least == i {
			return
		}
		d.swap(i, least)
		i = least
	}
}

func (d *Timers) swap(i, j int) {
	d.heap[i], d.heap[j] = d.heap[j], d.heap[i]
	d.at[d.heap[i].item], d.at[d.heap[j].item] = i, j
}
