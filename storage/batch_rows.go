package storage

import (
	"encoding/binary"
	"fmt"

	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Each method here encodes a key, and perhaps a value, at the end of the batch's arena, and adds an operation that refers to
// them: at is the offset of the key, and val that of the value. doc.go lists the rows.

// PutMessage stores a serialized message or a pack, and its subject rows. The error wraps
// record.ErrFormat if its subject cannot be read.
func (b *Batch) PutMessage(stream record.StreamID, seq uint64, serialized []byte) error {
	if pack.Is(serialized) {
		return b.putPack(stream, seq, serialized)
	}
	subject, err := record.MessageSubject(serialized)
	if err != nil {
		return fmt.Errorf("message %d of stream %d: %w", seq, stream, err)
	}
	at := len(b.arena)
	b.arena = messageKey(b.arena, stream, seq)
	b.addPut(at, len(b.arena), serialized)
	at = len(b.arena)
	b.arena = subjectKey(b.arena, stream, subject, seq)
	b.addPut(at, len(b.arena), nil)
	return nil
}

// DeleteMessage removes a message row. DeleteSubject removes its subject row.
func (b *Batch) DeleteMessage(stream record.StreamID, seq uint64) {
	at := len(b.arena)
	b.arena = messageKey(b.arena, stream, seq)
	b.addDelete(at)
}

// DeleteMessages removes the message rows from first to last, inclusive. Adjacent ranges of one batch are merged.
func (b *Batch) DeleteMessages(stream record.StreamID, first, last uint64) {
	at := len(b.arena)
	b.arena = appendStream(b.arena, prefixMessage, stream)
	b.deleteSequences(at, first, last, shortMessageRange)
}

// DeleteSubject removes the subject row of a message.
func (b *Batch) DeleteSubject(stream record.StreamID, subject string, seq uint64) {
	at := len(b.arena)
	b.arena = subjectKey(b.arena, stream, subject, seq)
	b.addDelete(at)
}

// PutSubjectStat stores the counters of a subject.
func (b *Batch) PutSubjectStat(stream record.StreamID, subject string, stat record.SubjectStat) {
	at := len(b.arena)
	b.arena = statKey(b.arena, stream, subject)
	val := len(b.arena)
	b.arena = record.AppendSubjectStat(b.arena, stat)
	b.addPut(at, val, nil)
}

// DeleteSubjectStat removes the counters of a subject.
func (b *Batch) DeleteSubjectStat(stream record.StreamID, subject string) {
	at := len(b.arena)
	b.arena = statKey(b.arena, stream, subject)
	b.addDelete(at)
}

// PutDedup records the sequence and time at which a message ID was used, in one row keyed by ID and one keyed by time.
// To replace an expired ID, call DeleteDedup with its old time first, or the row keyed by that time remains.
func (b *Batch) PutDedup(stream record.StreamID, id string, seq uint64, time int64) {
	at := len(b.arena)
	b.arena = dedupKey(b.arena, stream, id)
	val := len(b.arena)
	b.arena = appendDedup(b.arena, seq, time)
	b.addPut(at, val, nil)
	at = len(b.arena)
	b.arena = dedupTimeKey(b.arena, stream, time, id)
	val = len(b.arena)
	b.arena = binary.BigEndian.AppendUint64(b.arena, seq)
	b.addPut(at, val, nil)
}

// DeleteDedup removes both rows of a message ID that was used at the given time.
func (b *Batch) DeleteDedup(stream record.StreamID, id string, time int64) {
	at := len(b.arena)
	b.arena = dedupKey(b.arena, stream, id)
	b.addDelete(at)
	at = len(b.arena)
	b.arena = dedupTimeKey(b.arena, stream, time, id)
	b.addDelete(at)
}

// PutDue records that an item of a stream is due in a time bucket. The ticket identifies the item; for a message it is
// the sequence.
func (b *Batch) PutDue(bucket uint64, stream record.StreamID, ticket uint64, kind uint8) {
	at := len(b.arena)
	b.arena = dueKey(b.arena, bucket, stream, ticket)
	val := len(b.arena)
	b.arena = append(b.arena, kind)
	b.addPut(at, val, nil)
}

// DeleteDue removes a due row.
func (b *Batch) DeleteDue(bucket uint64, stream record.StreamID, ticket uint64) {
	at := len(b.arena)
	b.arena = dueKey(b.arena, bucket, stream, ticket)
	b.addDelete(at)
}

// PutStream stores the description of a stream, which this package does not interpret.
func (b *Batch) PutStream(stream record.StreamID, description []byte) {
	at := len(b.arena)
	b.arena = streamKey(b.arena, stream, partDescription)
	b.addPut(at, len(b.arena), description)
}

// PutStreamState stores the counters of a stream.
func (b *Batch) PutStreamState(stream record.StreamID, state *record.StreamState) {
	at := len(b.arena)
	b.arena = streamKey(b.arena, stream, partState)
	val := len(b.arena)
	b.arena = record.AppendStreamState(b.arena, state)
	b.addPut(at, val, nil)
}

// DeleteStream removes every row of a stream except its due rows, which are interleaved with those of other streams.
// Those are dropped when they are due. That is safe because a stream ID is never reused.
func (b *Batch) DeleteStream(stream record.StreamID) {
	for i := range len(streamPrefixes) {
		at := len(b.arena)
		b.arena = appendStream(b.arena, streamPrefixes[i], stream)
		b.deletePrefix(at)
	}
}

// PutConsumer stores the description of a consumer, which this package does not interpret.
func (b *Batch) PutConsumer(stream record.StreamID, consumer record.ConsumerID, description []byte) {
	at := len(b.arena)
	b.arena = consumerKey(b.arena, stream, consumer, partDescription)
	b.addPut(at, len(b.arena), description)
}

// PutConsumerState stores the cursors of a consumer.
func (b *Batch) PutConsumerState(
	stream record.StreamID, consumer record.ConsumerID, state *record.ConsumerState,
) {
	at := len(b.arena)
	b.arena = consumerKey(b.arena, stream, consumer, partState)
	val := len(b.arena)
	b.arena = record.AppendConsumerState(b.arena, state)
	b.addPut(at, val, nil)
}

// DeleteConsumer removes every row of a consumer.
func (b *Batch) DeleteConsumer(stream record.StreamID, consumer record.ConsumerID) {
	for _, part := range []byte{partDescription, partState} {
		at := len(b.arena)
		b.arena = consumerKey(b.arena, stream, consumer, part)
		b.addDelete(at)
	}
	at := len(b.arena)
	b.arena = pendingPrefix(b.arena, stream, consumer)
	b.deletePrefix(at)
}

// PutPending stores a pending row; p.Seq is its key.
func (b *Batch) PutPending(stream record.StreamID, consumer record.ConsumerID, p *record.Pending) {
	at := len(b.arena)
	b.arena = pendingKey(b.arena, stream, consumer, p.Seq)
	val := len(b.arena)
	b.arena = record.AppendPending(b.arena, p)
	b.addPut(at, val, nil)
}

// DeletePending removes a pending row.
func (b *Batch) DeletePending(stream record.StreamID, consumer record.ConsumerID, seq uint64) {
	at := len(b.arena)
	b.arena = pendingKey(b.arena, stream, consumer, seq)
	b.addDelete(at)
}

// DeletePendings removes the pending rows from first to last, inclusive.
func (b *Batch) DeletePendings(stream record.StreamID, consumer record.ConsumerID, first, last uint64) {
	at := len(b.arena)
	b.arena = pendingPrefix(b.arena, stream, consumer)
	b.deleteSequences(at, first, last, shortRange)
}

// PutSweep stores the cursor of an unfinished background task of a stream.
func (b *Batch) PutSweep(stream record.StreamID, kind uint8, cursor []byte) {
	at := len(b.arena)
	b.arena = sweepKey(b.arena, stream, kind)
	b.addPut(at, len(b.arena), cursor)
}

// DeleteSweep removes the cursor of a finished background task.
func (b *Batch) DeleteSweep(stream record.StreamID, kind uint8) {
	at := len(b.arena)
	b.arena = sweepKey(b.arena, stream, kind)
	b.addDelete(at)
}

func appendDedup(dst []byte, seq uint64, time int64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, seq), uint64(time))
}
