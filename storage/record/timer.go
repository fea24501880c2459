package record

import "cmp"

// Timer schedules an action on a message, which Kind selects. The three fields together are its key.
type Timer struct {
	At   int64 // nanoseconds since 1970, not negative
	Seq  uint64
	Kind uint8
}

// Compare orders timers as the store does.
func (t Timer) Compare(o Timer) int {
	return cmp.Or(cmp.Compare(t.At, o.At), cmp.Compare(t.Seq, o.Seq), cmp.Compare(t.Kind, o.Kind))
}
