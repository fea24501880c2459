package mailbox

import (
	"encoding/binary"
	"slices"
)

// Return undoes a Take: the message becomes the oldest of its topic again. It does nothing if none can have been taken.
func (b *Box) Return(topic string, value []byte, now int64) {
	unread := span{First: b.index.Sent + 1}
	if oldest, ok := b.Peek(topic, 0); ok {
		unread = b.index.Topics[topic]
		now = min(now, oldest.Time)
	}
	if unread.First <= 1 {
		return
	}
	b.putMessage(topic, Message{Seq: unread.First - 1, Time: now, Value: value})
	b.index.Topics[topic] = span{unread.First - 1, unread.Count + 1}
	b.saveIndex()
}

// CopyTopics copies the unread messages of some topics to an empty mailbox.
func (b *Box) CopyTopics(to *Box, topics []string) {
	for _, topic := range topics {
		unread := b.index.Topics[topic]
		for skip := range unread.Count {
			m, _ := b.Peek(topic, skip)
			to.putMessage(topic, m)
		}
		to.index.Topics[topic] = unread
	}
	to.index.Sent = b.index.Sent
	to.saveIndex()
}

// putMessage stores the rows of a message, and counts its size. The caller updates the topic's span, and saves the index.
func (b *Box) putMessage(topic string, m Message) {
	start := m.Value[:min(len(m.Value), startSize)]
	b.rows.Put(b.messageKey(topic, m.Seq), slices.Concat(binary.BigEndian.AppendUint64(nil, uint64(m.Time)), start))
	if rest := m.Value[len(start):]; len(rest) > 0 {
		b.restBlob(topic, m.Seq).Put(rest)
	}
	b.index.Bytes += rowOverhead + len(topic) + len(m.Value)
}
