package record

// The rows that a store returns.

// StoredStream is the stored description and state of a stream.
type StoredStream struct {
	ID          StreamID
	Description []byte // opaque here
	State       StreamState
}

// StoredConsumer is the stored description and state of a consumer.
type StoredConsumer struct {
	Stream      StreamID
	ID          ConsumerID
	Description []byte // opaque here
	State       ConsumerState
}

// DueRow records that an item of a stream is due in a time bucket; see storage.Batch.PutDue.
// The rows of a deleted stream remain until they are due.
type DueRow struct {
	Bucket int64 // nanoseconds of cluster time
	Stream StreamID
	Ticket uint64
	Kind   uint8
}

// SweepRow is the cursor of an unfinished background task.
type SweepRow struct {
	Stream StreamID
	Kind   uint8
	Cursor []byte
}

// DedupRow records the message that used a message ID, and its time.
type DedupRow struct {
	ID   string
	Seq  uint64
	Time int64 // nanoseconds of cluster time
}
