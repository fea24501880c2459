package plan

import (
	"container/list"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Stream is the plan of one stream's messages, counters and derived rows: their applied state, and the changes that the
// open envelope and those in flight will make. For example, after Store returns sequence 7, State().LastSeq is 7 at once,
// so that the next publish gets 8. Applied().LastSeq becomes 7 only when that envelope is applied.
type Stream struct {
	// ID is the stream's id.
	ID record.StreamID
	// Skipped is a copy of StreamDescription.Skipped. The next message is stored after these sequences.
	Skipped SkippedSeqs

	planner *Planner
	applied record.StreamState // the applied counters
	state   record.StreamState // the planned counters
	gone    bool               // its deletion is planned, or it is detached
	fanout  int                // the number of consumers; with more of them, an envelope takes fewer messages

	// The changes that are not applied yet. A lookup checks these before it reads the store.
	subjects        Overlay[string, record.SubjectStat]
	deleted         Overlay[uint64, string] // the subjects of the removed messages, by sequence
	pendingRemovals pendingRemovals         // the same removals by subject
	lastChangedIn   uint64                  // number of the last envelope that changes the stream
	lastAwaited     uint64                  // number of the last envelope that an operation of its lane waits for

	// The changes of the open envelope that sealChanges has yet to write.
	deleteFrom      uint64 // the rows from here to below state.FirstSeq are deleted as one range
	changedSubjects []string
	removed         []removal
	indexPuts       []command.IndexEntry
	indexDeletes    []command.IndexEntry

	// A purge removes a prefix of the stream in constant time, and leaves its index rows for a later sweep.
	purgedBelow uint64 // the messages below it were not reported one by one, so a consumer among them must count again
	purgedIn    uint64 // number of the envelope with the last unapplied purge, or 0
	needsSweep  bool   // a purge is applied, and TakeDead has not reported it yet

	// Message IDs, by which a repeated publish is recognized.
	generations  *generations                // how they are stored; nil until first use
	dedup        Overlay[string, dedupEntry] // the changes of the rows that were stored below feature level 5
	mayHaveIDs   bool                        // false if there is certainly no ID that has to expire
	idsTrimmedTo int64                       // no message ID older than this time is left

	// Timers, such as a message's TTL, are stored and removed together with their messages.
	timerOf func(*record.Message) record.Timer // nil if the stream has no timers
	timers  timers

	// Only a job queue, its history and its dead letters have these.
	indexer  Indexer // changes the job rows in the envelope that changes their messages
	jobIndex *jobIndex
	watcher  rowWatcher // sees each change of a job row, to count it in the quotas
	links    links
	packs    *packs // nil unless one row may hold many messages, as in a history

	// Reads that are too long for the planner's goroutine run on another one, with a frozen copy of the Stream.
	reads  []*Read // the first one is running
	frozen bool    // this is such a copy, which must not change the planner's caches

	// Caches, which only save reads of the store.
	tail             Tail
	tailElement      *list.Element // in Planner.tails
	trackedTailBytes int           // bytes of the tail as Planner.tailBytes counts them
	readAheads       []*readAhead  // oldest first
	filters          keyFilters
	rareMemos        []rareMemo
	listMemo         listMemo
	countMemo        countMemo
	lastGap          gap
	occupancy        *occupancy // nil unless the stream has so many holes that searches should skip them
}

type removal struct {
	seq     uint64
	subject string
	packed  bool
}

// Open returns the plan of a stream, and loads its counters on first use. It
// returns record.ErrNotFound for a stream that the group does not hold.
func (p *Planner) Open(id record.StreamID) (*Stream, error) {
	if s, ok := p.streams[id]; ok {
		if s.gone {
			return nil, fmt.Errorf("stream %d is being deleted: %w", id, record.ErrNotFound)
		}
		return s, nil
	}
	st, err := p.store.StreamState(id)
	if err != nil {
		if !errors.Is(err, record.ErrNotFound) {
			p.Fatal(err)
		}
		return nil, err
	}
	s := &Stream{ID: id, planner: p, applied: st, state: st, deleteFrom: st.FirstSeq, mayHaveIDs: true}
	s.tail.Start(st.LastSeq + 1)
	p.streams[id] = s
	return s, nil
}

// Create plans a new stream with its description and first sequence (at least 1).
func (p *Planner) Create(id record.StreamID, description []byte, first uint64) *Stream {
	st := record.StreamState{FirstSeq: first, LastSeq: first - 1}
	s := &Stream{ID: id, planner: p, applied: st, state: st, deleteFrom: first}
	s.tail.Start(first)
	p.streams[id] = s
	p.builder.PutStream(id, description)
	p.markChanged(s)
	return s
}

// Describe plans a new description of the stream.
func (s *Stream) Describe(description []byte) {
	s.planner.builder.PutStream(s.ID, description)
	s.planner.markChanged(s)
}

// Delete plans the removal of the stream with all its rows.
func (s *Stream) Delete() {
	s.planner.markChanged(s)
	s.gone = true
	s.planner.builder.DeleteStream(s.ID)
}

// Forget drops the plan of a stream that is deleted or no longer needs to be loaded.
func (p *Planner) Forget(id record.StreamID) {
	if s := p.streams[id]; s != nil {
		p.untrackTail(s)
		s.dropReadAheads()
		p.dropFilter(&s.filters.ids)
		p.dropFilter(&s.filters.subjects)
		p.dropFilter(&s.filters.jobRows)
		delete(p.streams, id)
	}
}

// Detach is Forget for a stream that has no change in flight, and whose rows may change without this Planner before it is
// opened again, as in a move. It therefore also empties the caches that all streams share.
func (p *Planner) Detach(id record.StreamID) {
	if s := p.streams[id]; s != nil {
		s.gone = true
	}
	p.Forget(id)
	p.subjectMemo = memo[record.SubjectStat]{}
	p.jobRowMemo = memo[[]byte]{}
	p.recentJobs = recentJobs{}
}

// State returns the planned counters.
func (s *Stream) State() record.StreamState { return s.state }

// Applied returns the applied counters.
func (s *Stream) Applied() record.StreamState { return s.applied }

// Rests returns the number of the last envelope that changes s. A reply about the planned state of s must wait until that
// envelope is applied, because the envelope may still fail.
func (s *Stream) Rests() uint64 { return s.lastChangedIn }

// NewConsumer plans the use of the next consumer id.
func (s *Stream) NewConsumer() record.ConsumerID {
	s.planner.markChanged(s)
	s.state.NextConsumer++
	return s.state.NextConsumer
}

// SubjectStat returns the planned row of a subject; a Count of 0 means none.
func (s *Stream) SubjectStat(subject string) record.SubjectStat {
	st, ok := s.subjects.Get(subject)
	if !ok {
		st = s.storedStat(subject)
	}
	if st.Count == 0 || st.Last < s.state.FirstSeq {
		return record.SubjectStat{} // absent, or a dead row that a purge has left
	}
	return st
}

// SubjectRows calls f for the planned rows of the subjects that start with prefix, in no order, until f returns false. It
// reads all their stored rows in one scan, so the caller must choose a prefix that bounds them.
func (s *Stream) SubjectRows(prefix string, f func(string, record.SubjectStat) bool) {
	stop := false
	err := s.planner.store.Subjects(s.ID, prefix, "", func(subject string, st record.SubjectStat) bool {
		if _, ok := s.subjects.Get(subject); ok || st.Last < s.state.FirstSeq {
			return true
		}
		stop = !f(subject, st)
		return !stop
	})
	if err != nil {
		s.planner.Fatal(err)
	}
	if stop {
		return
	}
	s.subjects.All(func(subject string, st record.SubjectStat) bool {
		if len(subject) < len(prefix) || subject[:len(prefix)] != prefix || st.Count == 0 || st.Last < s.state.FirstSeq {
			return true
		}
		return f(subject, st)
	})
}

func (s *Stream) putStat(subject string, st record.SubjectStat) {
	if s.subjects.Put(subject, st, s.planner.openNumber) {
		s.changedSubjects = append(s.changedSubjects, subject)
	}
	s.planner.subjectMemo.update(memoKey{s.ID, subject}, st)
	if st.Count > 0 {
		s.filters.subjects.add(s.planner, subject)
	}
}

// NextTime is the time the next message gets: cluster time, but later than the last message's.
func (s *Stream) NextTime() int64 { return max(s.state.LastTime+1, s.planner.Now()) }

// NextSeq is the sequence that the next message gets.
func (s *Stream) NextSeq() uint64 { return max(s.state.LastSeq, s.Skipped.Last) + 1 }

// Store plans the next message, by adding it to the open envelope's StoreBatch command, and returns it. header and payload
// are kept, not copied. id, if not empty, is recorded for duplicate detection.
func (s *Stream) Store(subject string, header, payload []byte, id string) *record.Message {
	s.SkipTo(s.Skipped.Last, 0) // does nothing, except for the first message after a restore from a backup
	m := &record.Message{
		Seq: s.state.LastSeq + 1, Time: s.NextTime(), Subject: subject, Header: header, Payload: payload,
	}
	s.addToStoreBatch(m, id)
	return m
}

// addToStoreBatch appends a message that has the next sequence to the open envelope's StoreBatch command, and to the
// planned state.
func (s *Stream) addToStoreBatch(m *record.Message, id string) {
	item := command.Item{Seq: m.Seq, Hash: record.SubjectHash(m.Subject)}
	s.planner.markChanged(s)
	if id != "" {
		s.useID(id, m)
	}
	s.planner.builder.Store(s.ID, &item, m)
	s.tail.Append(m)
	s.countStored(m, StoredSize(m.Subject, m.Header, m.Payload))
}

// countStored plans the counters and derived rows of the next message.
func (s *Stream) countStored(m *record.Message, size uint64) {
	subject := m.Subject
	s.planner.open.messages += s.messageWeight()
	s.state.LastSeq, s.state.LastTime = m.Seq, m.Time
	if s.state.Messages == 0 {
		s.state.FirstSeq, s.state.FirstTime = m.Seq, m.Time
	}
	s.state.Messages++
	s.occupancy.add(m.Seq, subject, 1)
	s.state.Bytes += size
	st := s.SubjectStat(subject)
	if st.Count == 0 {
		st.First = m.Seq
		s.state.Subjects++
	}
	before := st.Last
	st.Count++
	st.Last = m.Seq
	s.putStat(subject, st)
	if s.timerOf != nil {
		s.putTimer(m)
	}
	if s.indexer != nil {
		s.links.add(m.Seq, before, s.state.FirstSeq)
		s.indexer.Stored(m)
	}
}

// StoredSize returns the bytes that a message counts in max_bytes and in the stream's size, as in a JetStream file store.
func StoredSize(subject string, header, payload []byte) uint64 {
	n := 30 + len(subject) + len(header) + len(payload)
	if len(header) > 0 {
		n += 4
	}
	return uint64(n)
}

// Planned returns the message of seq in the planned state, nil if there is none.
func (s *Stream) Planned(seq uint64) *record.Message {
	if seq < s.state.FirstSeq || seq > s.state.LastSeq {
		return nil
	}
	if _, gone := s.deleted.Get(seq); gone {
		return nil
	}
	return s.loadMessage(seq)
}

// Get returns the message of seq in the applied state, nil if there is none. A removal in flight does not hide it, because
// that envelope may fail.
func (s *Stream) Get(seq uint64) *record.Message {
	if seq < s.applied.FirstSeq || seq > s.applied.LastSeq {
		return nil
	}
	return s.loadMessage(seq)
}

// loadMessage looks for a message in the tail, the caches and then the store.
func (s *Stream) loadMessage(seq uint64) *record.Message {
	if m, known := s.tail.Get(seq); known {
		return m
	}
	if m := s.getFromReadAheads(seq); m != nil {
		return m
	}
	if m := s.planner.recentJobs.msgs[messageKey{s.ID, seq}]; m != nil {
		return m
	}
	m, err := s.planner.store.Message(s.ID, seq)
	if err != nil {
		if !errors.Is(err, record.ErrNotFound) {
			s.planner.Fatal(err)
		}
		return nil
	}
	if s.indexer != nil && !s.frozen {
		s.planner.recentJobs.add(s.ID, &m, s.planner.cfg.AheadBytes/4)
	}
	return &m
}

func (s *Stream) parseMessage(seq uint64, b []byte) *record.Message {
	m, err := record.ParseMessage(seq, b)
	if err != nil {
		s.planner.Fatal(err)
		return nil
	}
	return &m
}

// Remove plans the removal of the message of seq, and returns false if there is none. When the envelope is sealed, the
// stream's removals become one DeleteBatch command.
func (s *Stream) Remove(seq uint64) bool {
	m := s.RemoveJob(seq)
	if m != nil && s.indexer != nil {
		s.indexer.Removed(m)
	}
	return m != nil
}

// Evict is Remove for a message that a limit of the stream pushes out.
func (s *Stream) Evict(seq uint64) bool {
	x, ok := s.indexer.(EvictionIndexer)
	if !ok {
		return s.Remove(seq)
	}
	m := s.RemoveJob(seq)
	if m != nil {
		x.Evicted(m)
	}
	return m != nil
}

// RemoveJob is Remove for use by the stream's Indexer, which it therefore does not notify. It returns the message, or nil.
func (s *Stream) RemoveJob(seq uint64) *record.Message {
	m, size := s.removePacked(seq)
	packed := m != nil
	if !packed {
		m = s.Planned(seq)
		if m == nil || s.planner.phase != planning {
			return nil
		}
		size = StoredSize(m.Subject, m.Header, m.Payload)
	}
	s.planner.markChanged(s)
	s.deleted.Put(seq, m.Subject, s.planner.openNumber)
	s.removed = append(s.removed, removal{seq, m.Subject, packed})
	s.pendingRemovals.add(m.Subject, seq)
	s.links.remove(seq)
	s.occupancy.add(seq, m.Subject, -1)
	if s.timerOf != nil {
		s.dropTimer(s.timerOf(m))
	}
	s.planner.open.messages += s.messageWeight()
	s.state.Messages--
	s.state.Bytes -= min(s.state.Bytes, size)
	var st record.SubjectStat
	// If the stream had as many subjects as messages, this was its subject's only message, so the row need not be read.
	if s.state.Subjects != s.state.Messages+1 {
		st = s.SubjectStat(m.Subject)
	}
	switch {
	case st.Count <= 1:
		st = record.SubjectStat{}
		s.state.Subjects--
	default:
		st.Count--
		if st.Last == seq {
			st.Last = s.prevByLinks(m.Subject, seq, st.First)
		}
		if st.First == seq {
			st.First++
		}
		if st.Count == 1 {
			st.First = st.Last
		}
	}
	s.putStat(m.Subject, st)
	if seq == s.state.FirstSeq {
		s.advanceFirstSeq(seq + 1)
	}
	return m
}

// RemoveOldest is Remove for the oldest planned message of its subject. The next search for that subject then starts
// behind it, and does not pass the deleted rows again.
func (s *Stream) RemoveOldest(seq uint64) bool {
	if !s.Remove(seq) {
		return false
	}
	subject := s.removed[len(s.removed)-1].subject
	if st := s.SubjectStat(subject); st.Count > 0 && st.First <= seq {
		st.First = seq + 1
		s.putStat(subject, st)
	}
	return true
}

// advanceFirstSeq moves the first sequence to the first message at or above from.
func (s *Stream) advanceFirstSeq(from uint64) {
	if s.state.Messages == 0 {
		s.state.FirstSeq, s.state.FirstTime = s.state.LastSeq+1, 0
		s.occupancy = nil
		return
	}
	if _, r := s.nextPacked(from); r != nil {
		s.state.FirstSeq, s.state.FirstTime = r.Seq, r.Time
		return
	}
	m := s.nextPlanned(from, s.state.LastSeq)
	if m == nil {
		return // a read has failed, and Fatal was called
	}
	s.state.FirstSeq, s.state.FirstTime = m.Seq, m.Time
}

// PurgeAll plans the removal of every message in constant time, and returns their number. Their index rows stay until
// Sweep removes them, and readers ignore them meanwhile because they are below the first sequence.
func (s *Stream) PurgeAll() uint64 {
	n := s.state.Messages
	s.planner.markChanged(s)
	if n > 0 {
		s.purgePrefix(s.state.LastSeq + 1)
		s.resetTimers(nil)
	}
	s.state.FirstSeq, s.state.FirstTime = s.state.LastSeq+1, 0
	s.state.Messages, s.state.Bytes = 0, 0
	s.state.Subjects = 0
	if s.indexer != nil { // an empty job queue may still have batches
		s.indexer.Purged()
	}
	return n
}

// JustPurged returns a message that was stored before the PurgeAll which is calling Indexer.Purged.
func (s *Stream) JustPurged(seq uint64) *record.Message { return s.loadMessage(seq) }

// Due plans a row of the due index, the store's index by time. The row says that ticket, such as the sequence of a message
// that expires, is due at the time bucket, in nanoseconds.
func (s *Stream) Due(kind uint8, bucket int64, ticket uint64) {
	s.planner.markChanged(s)
	s.indexPuts = append(s.indexPuts, command.IndexEntry{
		Kind: command.IndexDue, Value: kind, Stream: s.ID, Seq: ticket, Time: uint64(bucket),
	})
}

// DropDue plans the removal of a due row.
func (p *Planner) DropDue(stream record.StreamID, bucket int64, ticket uint64) {
	p.builder.Index(nil, []command.IndexEntry{{
		Kind: command.IndexDue, Stream: stream, Seq: ticket, Time: uint64(bucket),
	}})
}
