package plan

// Overlay holds planned values, each of which hides a stored row until the envelope that last changed it is applied. It is
// not safe for concurrent use. The zero Overlay is ready.
type Overlay[K comparable, V any] struct {
	entries map[K]overlayEntry[V]
	changes []overlayChange[K] // a queue in envelope order, from which Applied finds the entries to drop
	head    int                // index of the first change that is not applied
}

type overlayEntry[V any] struct {
	value     V
	changedIn uint64
}

type overlayChange[K comparable] struct {
	changedIn uint64
	key       K
}

// Get returns the planned value of k, if a change of it is in flight.
func (o *Overlay[K, V]) Get(k K) (v V, ok bool) {
	e, ok := o.entries[k]
	return e.value, ok
}

// Put sets the planned value of k as a change of the given envelope. Envelope numbers must not decrease. It reports whether
// this is the first change of k in that envelope.
func (o *Overlay[K, V]) Put(k K, v V, envelopeNumber uint64) (first bool) {
	if o.entries == nil {
		o.entries = make(map[K]overlayEntry[V])
	}
	old, ok := o.entries[k]
	o.entries[k] = overlayEntry[V]{v, envelopeNumber}
	if ok && old.changedIn == envelopeNumber {
		return false
	}
	o.changes = append(o.changes, overlayChange[K]{envelopeNumber, k})
	return true
}

// Applied drops every entry whose last change is in the given envelope or an earlier one. If f is not nil, it is called for
// each entry before that is dropped.
func (o *Overlay[K, V]) Applied(envelopeNumber uint64, f func(K, V)) {
	for o.head < len(o.changes) && o.changes[o.head].changedIn <= envelopeNumber {
		k := o.changes[o.head].key
		if e, ok := o.entries[k]; ok && e.changedIn <= envelopeNumber {
			if f != nil {
				f(k, e.value)
			}
			delete(o.entries, k)
		}
		o.head++
	}
	switch {
	case o.head == len(o.changes) && cap(o.changes) == 1: // a stream with one message at a time is mostly idle
		o.Reset()
	case o.head == len(o.changes):
		o.changes, o.head = o.changes[:0], 0
	case o.head > len(o.changes)/2:
		n := copy(o.changes, o.changes[o.head:])
		clear(o.changes[n:])
		o.changes, o.head = o.changes[:n], 0
	}
}

// Reset drops all entries.
func (o *Overlay[K, V]) Reset() { *o = Overlay[K, V]{} }

// Len returns the number of entries.
func (o *Overlay[K, V]) Len() int { return len(o.entries) }

// All calls f for every entry, in no order, until it returns false.
func (o *Overlay[K, V]) All(f func(K, V) bool) {
	for k, e := range o.entries {
		if !f(k, e.value) {
			return
		}
	}
}
