package journal

import (
	"encoding/binary"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// Rows is the planned state of a queue's own rows.
type Rows interface {
	jobs.Rows
	// Scan calls f for all rows with from <= key < end, where end <= to. It stops after about limit rows.
	Scan(from, to []byte, limit int, f func(key, value []byte)) (end []byte)
}

func rowKey(kind byte, n uint64) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, 16), kind), n)
}

// The flags of a head.
const (
	flagSplit           = 1 << iota // a line has several rows
	flagArguments                   // a restart has replaced the payload
	flagCancelsChildren             // the job's descendants end with it
	flagUnreadRound                 // unread messages have restarted the job, and it has taken none since
	flagUnreadable                  // a worker has put the job off, and it has not been delivered since
	flagNoVersion                   // likewise, because no free worker had its version
	flagFinishes                    // a replacement takes only the job's unique name (feature level 14)

	// From feature level 16.
	flagBegun     // like flagFinishes, until the job restarts or waits without an end
	flagWithdrawn // a late message has withdrawn a timeout after the handler had returned
	flagPassedOn  // the job was made for the unread messages of another one
	flagNoHandler // like flagUnreadable, because the worker had no handler for the job

	// From feature level 17.
	flagDigest // a publish has carried a message to the job
)

// head is the row of a job that has any state. It names and sums up the job's other rows.
type head struct {
	flags uint64

	journalID uint64 // 0 if the job has no journal
	entries   uint64
	bytes     uint64 // of the journal's lines

	mailboxID     uint64 // 0 if the job has no mailbox
	mailBytes     uint64
	argumentBytes uint64
	waitBytes     uint64

	// A worker's last append, to recognize its repeat.
	lastRun      uint64
	lastChecksum uint64
	lastAppendAt uint64

	suspendedBy uint64 // the run that has suspended the job
	due         uint64 // when that suspension ends

	// From feature level 13.
	version     uint64
	putOffSince uint64 // the start of a series of delays
	putOffUntil uint64 // the end of its latest delay
	putOffBy    uint64 // the worker that could not read the job
	putOffBytes uint64 // the size of that worker's explanation

	// Not part of the row.
	stored  bool   // the row exists
	counted uint64 // its share of Store.bytes when it was read
}

// encodedFields returns the fields of the row, in their stored order.
func (h *head) encodedFields() []*uint64 {
	return []*uint64{
		&h.flags, &h.journalID, &h.entries, &h.bytes, &h.mailboxID, &h.mailBytes, &h.argumentBytes, &h.waitBytes,
		&h.lastRun, &h.lastChecksum, &h.lastAppendAt, &h.suspendedBy, &h.due,
		&h.version, &h.putOffSince, &h.putOffUntil, &h.putOffBy, &h.putOffBytes,
	}
}

// storedFields leaves out the trailing fields of feature level 13 that are 0.
func storedFields(fields []*uint64) []*uint64 {
	const fieldsOfLevel12 = 13
	for len(fields) > fieldsOfLevel12 && *fields[len(fields)-1] == 0 {
		fields = fields[:len(fields)-1]
	}
	return fields
}

func (h *head) stateBytes() uint64 {
	return h.bytes + h.mailBytes + h.argumentBytes + h.waitBytes + h.putOffBytes
}

// Store holds the workflows of one queue.
type Store struct {
	rows     Rows
	timeline func() *timeline.Timeline // may be nil

	// The state row.
	count   uint64 // of the heads
	highest uint64 // no job above this sequence has a head
	lastID  uint64 // the last ID that a journal or a mailbox has got
	bytes   uint64

	// The work of Summarize, which is bounded for each envelope.
	envelope   uint64 // the last envelope with a history record
	summarized int    // the bytes that were read for its records
}

// Load returns the Store of a queue's rows.
func Load(rows Rows) *Store {
	s := &Store{rows: rows}
	s.Reload()
	return s
}

// Reload discards what the Store has in memory.
func (s *Store) Reload() {
	s.getNumbers([]byte{rowkind.JournalState}, &s.count, &s.highest, &s.lastID, &s.bytes)
}

func (s *Store) saveState() {
	if s.count == 0 {
		s.highest = 0
		s.rows.Delete([]byte{rowkind.JournalState})
	} else {
		s.putNumbers([]byte{rowkind.JournalState}, &s.count, &s.highest, &s.lastID, &s.bytes)
	}
}

// getNumbers reads a row. The numbers that it lacks are 0.
func (s *Store) getNumbers(key []byte, numbers ...*uint64) (ok bool) {
	value, ok := s.rows.Get(key)
	r := codec.Reader{Rest: value}
	r.Uvarints(numbers...)
	return ok
}

func (s *Store) putNumbers(key []byte, numbers ...*uint64) {
	value := make([]byte, 0, 64)
	for _, n := range numbers {
		value = binary.AppendUvarint(value, *n)
	}
	s.rows.Put(key, value)
}

// readHead returns the head of a job, which is zero if the job has no state.
func (s *Store) readHead(seq uint64) (h head) {
	if seq <= s.highest {
		h.stored = s.getNumbers(rowKey(rowkind.JournalHead, seq), h.encodedFields()...)
		h.counted = h.stateBytes()
	}
	return h
}

func (s *Store) putHead(seq uint64, h *head) {
	if !h.stored {
		s.count++
		s.highest = max(s.highest, seq)
	}
	s.bytes += h.stateBytes() - h.counted
	s.putNumbers(rowKey(rowkind.JournalHead, seq), storedFields(h.encodedFields())...)
	s.saveState()
}

// assignID gives a journal or a mailbox an ID, unless it has one.
func (s *Store) assignID(n *uint64) {
	if *n == 0 {
		s.lastID++
		*n = s.lastID
	}
}

func (s *Store) blobOf(kind byte, seq uint64) steps.Blob {
	return steps.Blob{Rows: s.rows, Key: rowKey(kind, seq)}
}

// Bytes returns the size of all state, including that of jobs which have ended. It reads no rows.
func (s *Store) Bytes() uint64 { return s.bytes }

// Empty reports whether no job has any state. It reads no rows.
func (s *Store) Empty() bool { return s.count == 0 }

// Has reports whether a job has any state.
func (s *Store) Has(seq uint64) bool { return s.readHead(seq).stored }

// FirstUnlisted is the lowest number that is no job's sequence. From there on, other packages may store copies of journals.
const FirstUnlisted = 1 << 62

// Next returns the lowest sequence at or above from whose job has any state, or 0. That job may have ended.
func (s *Store) Next(from uint64) uint64 {
	key, _, ok := s.rows.Seek(rowKey(rowkind.JournalHead, from), rowKey(rowkind.JournalHead, FirstUnlisted))
	if !ok {
		return 0
	}
	return binary.BigEndian.Uint64(key[1:])
}

// Entries returns the length of a job's journal.
func (s *Store) Entries(seq uint64) int { return int(s.readHead(seq).entries) }

// Sizes returns the bytes of a job's journal and of its mailbox.
func (s *Store) Sizes(seq uint64) (lines, mail int) {
	h := s.readHead(seq)
	return int(h.bytes), int(h.mailBytes)
}

// Mailbox returns the mailbox of a job, which must only be read.
func (s *Store) Mailbox(seq uint64) *mailbox.Box {
	if h := s.readHead(seq); h.mailboxID != 0 {
		return mailbox.Open(s.rows, h.mailboxID)
	}
	return new(mailbox.Box)
}

// changeMailbox passes the mailbox of a stored job to change, and creates it if the job has none.
func (s *Store) changeMailbox(seq uint64, change func(*mailbox.Box)) {
	h := s.readHead(seq)
	s.assignID(&h.mailboxID)
	box := mailbox.Open(s.rows, h.mailboxID)
	change(box)
	h.mailBytes = uint64(box.Bytes())
	s.putHead(seq, &h)
}

// Send is mailbox.Box.Add for a stored job.
func (s *Store) Send(seq uint64, topic, id string, value []byte, now int64) (err error) {
	s.changeMailbox(seq, func(box *mailbox.Box) { err = box.Add(topic, id, value, now) })
	return err
}

// Remember is mailbox.Box.Remember for a stored job.
func (s *Store) Remember(seq uint64, id string) {
	s.changeMailbox(seq, func(box *mailbox.Box) { box.Remember(id) })
}

// AddIDs is mailbox.Box.AddIDs for a stored job.
func (s *Store) AddIDs(seq uint64, ids []string) {
	if len(ids) > 0 {
		s.changeMailbox(seq, func(box *mailbox.Box) { box.AddIDs(ids...) })
	}
}

// Restart begins a new journal for a stored job, and replaces its payload. Its messages stay, and its asks close.
func (s *Store) Restart(seq uint64, arguments []byte, version uint32, now int64) {
	h := s.readHead(seq)
	s.blobOf(rowkind.JournalArguments, seq).Put(arguments)
	h.flags |= flagArguments
	h.argumentBytes = uint64(len(arguments))
	s.beginRound(seq, &h, version, now)
}

// beginRound replaces the journal by the note of a restart, and stores the head.
func (s *Store) beginRound(seq uint64, h *head, version uint32, now int64) {
	topics := s.earlierTopics(h)
	s.dropLines(h)
	h.flags &^= flagBegun
	h.endSeries()
	h.version = max(h.version, uint64(version))
	s.putHead(seq, h)
	s.Note(seq, Note{Kind: "restart", Topics: topics}, now)
	s.closeAsks(seq, func(*mailbox.Ask) bool { return true })
}

// WithArguments returns m itself, or a copy with the payload of the job's latest restart.
func (s *Store) WithArguments(m *record.Message) *record.Message {
	if s.readHead(m.Seq).flags&flagArguments == 0 {
		return m
	}
	restarted := *m
	restarted.Payload = s.blobOf(rowkind.JournalArguments, m.Seq).Get()
	return &restarted
}

// Keep is called for a job that has left the queue. Its journal and mailbox stay under its sequence until Drop, and its
// other state is deleted. Has then returns true, even if the job had no state.
func (s *Store) Keep(seq uint64) {
	h := s.readHead(seq)
	s.dropWaits(seq, &h)
	s.dropArguments(seq, &h)
	s.dropPutOff(seq, &h)
	s.putHead(seq, &h)
}

// Drop deletes the state of a job.
func (s *Store) Drop(seq uint64) {
	h := s.readHead(seq)
	if !h.stored {
		return
	}
	s.dropLines(&h)
	s.dropWaits(seq, &h)
	s.dropPutOff(seq, &h)
	s.dropArguments(seq, &h)
	if h.mailboxID != 0 {
		mailbox.Open(s.rows, h.mailboxID).Delete()
	}
	s.rows.Delete(rowKey(rowkind.JournalHead, seq))
	s.count, s.bytes = s.count-1, s.bytes-h.counted
	s.saveState()
}

func (s *Store) dropArguments(seq uint64, h *head) {
	if h.argumentBytes > 0 {
		s.blobOf(rowkind.JournalArguments, seq).Put(nil)
	}
	h.flags &^= flagArguments
	h.argumentBytes = 0
}

func (s *Store) dropWaits(seq uint64, h *head) {
	if h.waitBytes > 0 {
		s.blobOf(rowkind.JournalWaits, seq).Put(nil)
	}
	h.waitBytes = 0
	h.suspendedBy = 0
	h.due = 0
}

// Purge deletes the state of all jobs, including the kept ones.
func (s *Store) Purge() {
	if s.count > 0 {
		s.rows.DeleteRange([]byte{rowkind.JournalState}, []byte{rowkind.Mailbox + 1})
		s.count = 0
		s.highest = 0
		s.bytes = 0
	}
}
