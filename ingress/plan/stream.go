package plan

import (
	"container/list"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Stream is the plan of one stream's messages, counters and derived rows.
type Stream struct {
	// ID is the stream's id.
	ID record.StreamID

	planner    *Planner
	applied    record.StreamState
	state      record.StreamState
	tail       Tail
	readAheads []*readAhead // the one read last at the end

	subjects Overlay[string, record.SubjectStat]
	dedup    Overlay[string, dedupEntry]
	deleted  Overlay[uint64, string] // sequence → subject
	filters  keyFilters

	lastChangedIn   uint64 // tick of the last envelope with a change
	lastAwaited     uint64 // tick of the last envelope that an operation of its lane waits for
	deleteFrom      uint64 // first sequence that may still have a row below state.FirstSeq
	changedSubjects []string
	removed         []removal
	indexPuts       []command.IndexEntry
	indexDeletes    []command.IndexEntry
	gone            bool
	fanout          int  // see SetFanout
	frozen          bool // a copy that a Read uses on another goroutine

	mayHaveIDs   bool  // it may have message ids
	idsTrimmedTo int64 // no message id older than this is left
	lastIDLookup idLookup
	purgedIn     uint64 // of the last purge of everything in flight
	needsSweep   bool   // such a purge is applied, its rows are not swept

	generations *generations // see idGenerations

	purgedBelow uint64 // see CutBelow

	// Skipped is that of the stream's description. The next message is stored after these sequences.
	Skipped SkippedSeqs

	timerOf func(*record.Message) record.Timer // see SetTimerRule
	timers  timers

	// Of a job queue: see SetIndexer.
	indexer  Indexer
	jobIndex *jobIndex
	links    links
	watcher  rowWatcher

	packs *packs // see UsePacks

	reads           []*Read // the first one is running
	pendingRemovals pendingRemovals
	rareMemos       []rareMemo
	listMemo        listMemo
	countMemo       countMemo
	lastGap         gap // of the last search of the index

	occupancy *occupancy // see loadOccupancy

	tailElement      *list.Element // in Planner.tails
	trackedTailBytes int           // bytes of the tail as Planner.tailBytes counts them
}

type removal struct {
	seq     uint64
	subject string
	packed  bool
}

// Open returns the plan of a stream, loading its counters on first touch. It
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

// Forget drops the plan of a stream that is gone, or that nobody needs loaded.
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

// Detach is Forget for a settled stream whose rows may change without this Planner before it is opened again.
func (p *Planner) Detach(id record.StreamID) {
	if s := p.streams[id]; s != nil {
		s.gone = true
	}
	p.Forget(id)
	p.subjectMemo, p.jobRowMemo, p.recentJobs = memo[record.SubjectStat]{}, memo[[]byte]{}, recentJobs{}
}

// State is the planned counters.
func (s *Stream) State() record.StreamState { return s.state }

// Applied is the applied counters.
func (s *Stream) Applied() record.StreamState { return s.applied }

// Rests is the tick that an answer about the planned state of s rests on.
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
		return record.SubjectStat{} // absent, or dead: its messages went with a prefix
	}
	return st
}

// SubjectRows calls f for the planned rows of the subjects that start with
// prefix, in no order, until f returns false. It reads the applied rows in one
// go: the caller bounds it by the prefix.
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

// Store plans the next message and returns it. header and payload are kept, not
// copied. id, if not empty, is remembered for duplicates.
func (s *Stream) Store(subject string, header, payload []byte, id string) *record.Message {
	s.SkipTo(s.Skipped.Last, 0)
	m := &record.Message{
		Seq: s.state.LastSeq + 1, Time: s.NextTime(), Subject: subject, Header: header, Payload: payload,
	}
	s.addToStoreBatch(m, id)
	return m
}

// addToStoreBatch plans a message that has the next sequence.
func (s *Stream) addToStoreBatch(m *record.Message, id string) {
	subject, header, payload := m.Subject, m.Header, m.Payload
	item := command.Item{Seq: m.Seq, Hash: record.SubjectHash(subject)}
	s.planner.markChanged(s)
	if id != "" {
		item.MsgID = s.useID(id, m)
	}
	s.planner.builder.Store(s.ID, &item, m)
	s.tail.Append(m)
	s.countStored(m, StoredSize(subject, header, payload))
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

// StoredSize is what a message counts in max_bytes and in the stream's bytes:
// the accounting of a JetStream file store.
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

// Get returns the message of seq in the applied state, nil if there is none. A
// removal in flight does not hide it: it may come to nothing.
func (s *Stream) Get(seq uint64) *record.Message {
	if seq < s.applied.FirstSeq || seq > s.applied.LastSeq {
		return nil
	}
	return s.loadMessage(seq)
}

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

// Remove plans the removal of the message of seq; false if there is none.
func (s *Stream) Remove(seq uint64) bool {
	m := s.RemoveJob(seq)
	if m != nil && s.indexer != nil {
		s.indexer.Removed(m)
	}
	return m != nil
}

// RemoveJob is Remove for the stream's Indexer, which it does not notify. It returns the message, or nil.
func (s *Stream) RemoveJob(seq uint64) *record.Message {
	m, size := s.removePacked(seq)
	packed := m != nil
	if !packed {
		if m = s.Planned(seq); m == nil || s.planner.phase != planning {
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
	if s.state.Subjects != s.state.Messages+1 { // otherwise each subject had one message, and no row needs to be read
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
		s.state.FirstSeq, s.state.FirstTime, s.occupancy = s.state.LastSeq+1, 0, nil
		return
	}
	if _, r := s.nextPacked(from); r != nil {
		s.state.FirstSeq, s.state.FirstTime = r.Seq, r.Time
		return
	}
	m := s.nextPlanned(from, s.state.LastSeq)
	if m == nil {
		return // a failed read, told by Fatal
	}
	s.state.FirstSeq, s.state.FirstTime = m.Seq, m.Time
}

// PurgeAll plans the removal of every message: O(1), the rows below the new
// first sequence are dead until they are swept (TakeDead, Sweep). It returns how
// many messages there were.
func (s *Stream) PurgeAll() uint64 {
	n := s.state.Messages
	s.planner.markChanged(s)
	if n > 0 {
		s.purgePrefix(s.state.LastSeq + 1)
		s.resetTimers(nil)
	}
	s.state.FirstSeq, s.state.FirstTime = s.state.LastSeq+1, 0
	s.state.Messages, s.state.Bytes, s.state.Subjects = 0, 0, 0
	if s.indexer != nil { // an empty job queue may still have batches
		s.indexer.Purged()
	}
	return n // the rows of subjects stay, dead: the sweep finds by them what else is dead
}

// Due plans a due row: what falls due at bucket (nanoseconds) under a ticket.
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
