package mailbox

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// MaxUnread is the most unread messages of a job.
	MaxUnread = 1000
	// MaxSeen is how many of the latest messages are recognized by their IDs.
	MaxSeen = 10_000
	// MaxBytes bounds the unread messages and answers. It holds MaxUnread messages of 16 KiB, and all remembered IDs.
	MaxBytes = 17 << 20

	// rowOverhead is the bytes that a message or a remembered ID counts in quotas besides its value.
	rowOverhead = 64
	digestSize  = 16
	timeSize    = 8
	// startSize is the most bytes of a message in its first row, which must stay below 64 KiB.
	startSize = 32 << 10
	// maxSingleDeletes is the number of messages up to which a mailbox is deleted row by row. A range deletion slows later
	// reads.
	maxSingleDeletes = 32
)

// The byte that follows the number of the mailbox in a key.
const (
	rowIndex    = iota // the type index, as JSON
	rowMessage         // an unread message, by sequence and topic
	rowSeen            // the digest of a remembered ID
	rowRing            // the same digest by the message's number modulo MaxSeen, to forget the oldest ID
	rowRequests        // like rowRing, for the IDs of requests
	rowRest            // the part of a message after startSize, by sequence and topic
	rowAnswer          // the answer to an ask, by the digest of its ID
	rowEnd
)

// Message is an unread message.
type Message struct {
	// Seq rises within its topic.
	Seq   uint64
	Time  int64
	Value []byte
}

// span is the sequences of a topic's unread messages.
type span struct {
	First uint64 `json:"first"`
	Count uint64 `json:"count"`
}

// index sums up a mailbox. Sent counts all its messages and the IDs of AddIDs, and Requests all calls of Remember.
type index struct {
	Sent   uint64          `json:"sent"`
	Bytes  int             `json:"bytes"`
	Topics map[string]span `json:"topics"`
	// From feature level 14.
	Requests uint64 `json:"requests,omitempty"`
	// From feature level 16.
	Asks []Ask `json:"asks,omitempty"`
}

// Box is one mailbox. It caches the index, so it is valid only while nothing else changes its rows. The zero Box is empty,
// and can only be read.
type Box struct {
	rows   jobs.Rows
	number uint64
	index  index
}

// Open reads the mailbox with a number. One without rows is empty.
func Open(rows jobs.Rows, number uint64) *Box {
	b := &Box{rows: rows, number: number, index: index{Topics: map[string]span{}}}
	_ = json.Unmarshal(b.indexBlob().Get(), &b.index) // a new mailbox has no index
	return b
}

func (b *Box) key(row byte, rest ...byte) []byte {
	return append(append(binary.BigEndian.AppendUint64([]byte{rowkind.Mailbox}, b.number), row), rest...)
}

func (b *Box) messageKey(topic string, seq uint64) []byte {
	return append(binary.BigEndian.AppendUint64(b.key(rowMessage), seq), topic...)
}

func (b *Box) restBlob(topic string, seq uint64) steps.Blob {
	return steps.Blob{Rows: b.rows, Key: append(binary.BigEndian.AppendUint64(b.key(rowRest), seq), digestOf(topic)...)}
}

func (b *Box) ringKey(sent uint64) []byte {
	return binary.BigEndian.AppendUint16(b.key(rowRing), uint16(sent%MaxSeen))
}

func (b *Box) indexBlob() steps.Blob { return steps.Blob{Rows: b.rows, Key: b.key(rowIndex)} }

func (b *Box) saveIndex() {
	value, _ := json.Marshal(&b.index) // numbers and valid names
	b.indexBlob().Put(value)
}

func digestOf(id string) []byte {
	sum := sha256.Sum256([]byte(id))
	return sum[:digestSize]
}

// Bytes returns the size that counts in quotas.
func (b *Box) Bytes() int { return b.index.Bytes }

// Unread returns the number of unread messages of each topic that has any, or nil.
func (b *Box) Unread() (counts map[string]int) {
	if len(b.index.Topics) > 0 {
		counts = make(map[string]int, len(b.index.Topics))
	}
	for topic, unread := range b.index.Topics {
		counts[topic] = int(unread.Count)
	}
	return counts
}

// Seen reports whether one of the latest MaxSeen messages, or of the remembered requests, had an ID.
func (b *Box) Seen(id string) (seen bool) {
	if b.index.Sent+b.index.Requests > 0 {
		_, seen = b.rows.Get(b.key(rowSeen, digestOf(id)...))
	}
	return seen
}

// Add stores a message whose ID is empty or not Seen. The error names the limit that it would exceed.
func (b *Box) Add(topic, id string, value []byte, now int64) error {
	var total uint64
	for _, unread := range b.index.Topics {
		total += unread.Count
	}
	if total >= MaxUnread {
		return fmt.Errorf("the job has reached the limit of %d unread messages: send again when it has received some", total)
	}
	if err := b.checkSpace(len(value)); err != nil {
		return err
	}
	b.advanceRing(id)
	unread, ok := b.index.Topics[topic]
	if !ok {
		unread.First = b.index.Sent
	}
	b.putMessage(topic, Message{Seq: unread.First + unread.Count, Time: now, Value: value})
	b.index.Topics[topic] = span{unread.First, unread.Count + 1}
	b.saveIndex()
	return nil
}

func (b *Box) checkSpace(size int) error {
	if b.index.Bytes+size > MaxBytes {
		return fmt.Errorf("the job's unread messages and answers may have %d bytes: send again when it has received some",
			MaxBytes)
	}
	return nil
}

// advanceRing counts a message, and remembers its ID, unless that is empty, in place of the oldest one.
func (b *Box) advanceRing(id string) {
	if b.index.Sent >= MaxSeen {
		b.forgetID(b.ringKey(b.index.Sent))
	}
	if id != "" {
		b.putID(b.ringKey(b.index.Sent), id)
	}
	b.index.Sent++
}

// AddIDs remembers IDs like those of messages.
func (b *Box) AddIDs(ids ...string) {
	for _, id := range ids {
		if !b.Seen(id) {
			b.advanceRing(id)
		}
	}
	b.saveIndex()
}

func (b *Box) putID(ringKey []byte, id string) {
	digest := digestOf(id)
	b.rows.Put(b.key(rowSeen, digest...), nil)
	b.rows.Put(ringKey, digest)
	b.index.Bytes += rowOverhead
}

func (b *Box) forgetID(ringKey []byte) {
	if digest, ok := b.rows.Get(ringKey); ok {
		b.rows.Delete(b.key(rowSeen, digest...))
		b.rows.Delete(ringKey)
		b.index.Bytes -= rowOverhead
	}
}

// Peek returns an unread message of a topic: the oldest one if skip is 0, the next one if it is 1, and so on.
func (b *Box) Peek(topic string, skip uint64) (m Message, ok bool) {
	unread := b.index.Topics[topic]
	if skip >= unread.Count {
		return m, false
	}
	row, _ := b.rows.Get(b.messageKey(topic, unread.First+skip))
	if len(row) < timeSize { // the read has failed, which ends the term
		return m, false
	}
	if len(row) == timeSize+startSize {
		row = slices.Concat(row, b.restBlob(topic, unread.First+skip).Get())
	}
	return Message{Seq: unread.First + skip, Time: int64(binary.BigEndian.Uint64(row)), Value: row[timeSize:]}, true
}

// Oldest returns as many unread messages as fit freeBytes, in the order of their arrival. If some do not fit, it prefers the
// topics that have had unread messages for longest.
func (b *Box) Oldest(freeBytes int) (messages []jsapi.JobMessage) {
	topics := slices.SortedFunc(maps.Keys(b.index.Topics), func(x, y string) int {
		return cmp.Or(cmp.Compare(b.index.Topics[x].First, b.index.Topics[y].First), cmp.Compare(x, y))
	})
	for _, topic := range topics {
		for skip := uint64(0); skip < b.index.Topics[topic].Count && freeBytes > 0; skip++ {
			m, _ := b.Peek(topic, skip)
			freeBytes -= rowOverhead + len(topic) + len(m.Value)
			if freeBytes >= 0 {
				message := jsapi.JobMessage{Topic: topic, Time: jobs.Timestamp(m.Time), Value: slices.Clone(m.Value)}
				messages = append(messages, message)
			}
		}
	}
	slices.SortStableFunc(messages, func(x, y jsapi.JobMessage) int { return x.Time.Compare(y.Time) })
	return messages
}

// Take removes the oldest message of a topic, if it has one.
func (b *Box) Take(topic string) {
	m, ok := b.Peek(topic, 0)
	if !ok {
		return
	}
	b.rows.Delete(b.messageKey(topic, m.Seq))
	if len(m.Value) > startSize {
		b.restBlob(topic, m.Seq).Put(nil)
	}
	if left := b.index.Topics[topic].Count - 1; left > 0 {
		b.index.Topics[topic] = span{m.Seq + 1, left}
	} else {
		delete(b.index.Topics, topic)
	}
	b.index.Bytes -= rowOverhead + len(topic) + len(m.Value)
	b.saveIndex()
}

// Delete removes all rows of the mailbox.
func (b *Box) Delete() {
	if b.index.Sent+b.index.Requests > maxSingleDeletes || b.index.Bytes > startSize {
		b.rows.DeleteRange(b.key(rowIndex), b.key(rowEnd))
		return
	}
	for i := range b.index.Asks {
		b.deleteAnswer(&b.index.Asks[i])
	}
	for topic, unread := range b.index.Topics {
		for i := range unread.Count {
			b.rows.Delete(b.messageKey(topic, unread.First+i))
		}
	}
	for sent := range b.index.Sent {
		b.forgetID(b.ringKey(sent))
	}
	for number := range b.index.Requests {
		b.forgetID(b.requestKey(number))
	}
	b.indexBlob().Put(nil)
}
