package mailbox

// The limits of the messages that a job receives at once.
const (
	MaxListed    = 500
	MaxListBytes = 1 << 20
)

// List returns the oldest messages of a topic after the first skip, and whether they reach one of the limits. It leaves out
// those beyond maxBytes, except the first.
func (b *Box) List(topic string, skip uint64, maxBytes int) (list []Message, full bool) {
	size, fitting := 0, 0
	for len(list) < MaxListed && size < MaxListBytes {
		m, ok := b.Peek(topic, skip+uint64(len(list)))
		if !ok {
			return list[:fitting], false
		}
		list = append(list, m)
		size += len(m.Value)
		if size <= min(maxBytes, MaxListBytes) || fitting == 0 {
			fitting = len(list)
		}
	}
	return list[:fitting], true
}

// FillsList reports whether the messages of a topic reach one of the limits of a List. It seldom reads any.
func (b *Box) FillsList(topic string) (full bool) {
	if b.index.Topics[topic].Count >= MaxListed {
		return true
	}
	if b.index.Bytes >= MaxListBytes {
		_, full = b.List(topic, 0, 0)
	}
	return full
}
