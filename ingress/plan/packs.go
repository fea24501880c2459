package plan

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// packBytes is the size at which a pack takes no more records.
	packBytes = 32 << 10
	// packReadSeqs and packReadBytes bound what the removal of a stream's first message reads ahead.
	packReadSeqs  = 4 * pack.MaxRecords
	packReadBytes = 4 * packBytes
	// maxLinkingEnvelope is the size from which an envelope's packs repeat their payloads. That bounds the reads and the
	// memory that applying it takes.
	maxLinkingEnvelope = 64 << 10
	// maxPackReaders is how many streams of a group keep the packs that they have read ahead.
	maxPackReaders = 16
)

// packs is the planned state of a stream's packs. A pack is one row that holds many consecutive messages, and its key is
// the last of their sequences. The store expands packs for all reads, so only changes need this state.
type packs struct {
	known   []*plannedPack // sorted by key: the packs with changes in flight, and those that were read ahead
	changed []*plannedPack // the packs from which the open envelope removes records
	open    *plannedPack   // the pack that takes the next record; it is not written to the open envelope yet
	scratch record.Message // the result of withoutPayload
}

// plannedPack holds all packed messages from first to key. Without records it stands for a range of ordinary messages.
type plannedPack struct {
	first, key uint64
	records    []pack.Record // a removed one has no template
	bytes      int
	changedIn  uint64 // number of the envelope with its last change
	changed    bool   // it is in packs.changed
	rewrite    bool   // the open envelope removes a record other than the stream's first
}

// UsePacks declares that the stream may have packed messages (see package pack). It must precede any change of the
// stream, which has an Indexer and no timer rule. The Indexer sees a packed message without its payload, and must not
// keep it.
func (s *Stream) UsePacks() {
	if s.packs == nil {
		s.packs = new(packs)
	}
}

// Indexer returns the argument of SetIndexer, or nil.
//
//nolint:ireturn // the caller knows its type
func (s *Stream) Indexer() Indexer { return s.indexer }

// PackedSize is StoredSize for a packed message.
func PackedSize(r *pack.Record) uint64 {
	return StoredSize(r.Subject, []byte{0}, nil) - 1 + uint64(r.Size)
}

// StorePacked is Store for a message that shares a row with its neighbours in the envelope. It needs UsePacks and feature
// level 11.
func (s *Stream) StorePacked(r pack.Record) {
	s.SkipTo(s.Skipped.Last, 0)
	s.planner.markChanged(s)
	r.Seq, r.Time = s.state.LastSeq+1, s.NextTime()
	size := len(r.Subject) + len(r.Values)
	if k := s.packs.open; k == nil || k.key+1 != r.Seq || len(k.records) == pack.MaxRecords || k.bytes+size > packBytes {
		s.closePack()
		s.packs.open = &plannedPack{first: r.Seq, changedIn: s.planner.openNumber}
		s.packs.known = append(s.packs.known, s.packs.open)
	}
	k := s.packs.open
	k.key = r.Seq
	k.records = append(k.records, r)
	k.bytes += size
	s.tail.Append(tailEntry(&r))
	s.countStored(s.withoutPayload(&r), PackedSize(&r))
}

// unrendered is the Seq of a tail entry that stands for a packed message. The entry's Header holds the record's template,
// and its Payload the record's values.
const unrendered = math.MaxUint64

func tailEntry(r *pack.Record) *record.Message {
	return &record.Message{Seq: unrendered, Time: r.Time, Subject: r.Subject, Header: r.Template, Payload: r.Values}
}

// renderEntry returns the message that an entry of the tail stands for.
func renderEntry(seq uint64, entry *record.Message) *record.Message {
	if entry == nil || entry.Seq != unrendered {
		return entry
	}
	r := pack.Record{Time: entry.Time, Subject: entry.Subject, Template: entry.Header, Values: entry.Payload}
	b, _ := r.AppendMessage(nil) // a pack.Writer of this process has made it
	m, _ := record.ParseMessage(seq, b)
	return &m
}

// withoutPayload returns a packed message without its payload. It is valid until the next call.
func (s *Stream) withoutPayload(r *pack.Record) *record.Message {
	m := &s.packs.scratch
	header, err := r.AppendHeader(m.Header[:0])
	s.fatalIf(err)
	*m = record.Message{Seq: r.Seq, Time: r.Time, Subject: r.Subject, Header: header}
	return m
}

// closePack adds the open pack to the open envelope.
func (s *Stream) closePack() {
	if k := s.packs.open; k != nil {
		encode := pack.Append
		if s.planner.builder.Size() < maxLinkingEnvelope {
			encode = pack.AppendLinked
			s.planner.offerPayloads(k.records)
		}
		s.planner.packBuffer = encode(s.planner.packBuffer[:0], k.records)
		s.planner.builder.StorePack(s.ID, k.key, s.planner.packBuffer)
		s.packs.open = nil
	}
}

// offerPayloads spares the store the reads of the messages that records link to. It leaves out the messages of a tail,
// because those were never read from the store.
func (p *Planner) offerPayloads(records []pack.Record) {
	for i := range records {
		target, value, ok := records[i].Linked()
		if source := p.streams[target.Stream]; ok && source != nil && target.Seq < source.tail.Base() {
			p.store.OfferPayload(target, value)
		}
	}
}

// removePacked marks the planned message of seq as removed from its pack, and returns it with its size. It returns nil if
// no pack has the message.
func (s *Stream) removePacked(seq uint64) (m *record.Message, size uint64) {
	k, r := s.nextPacked(seq)
	if r == nil || r.Seq != seq || s.planner.phase != planning {
		return nil, 0
	}
	s.changePack(k, seq != s.state.FirstSeq)
	m = s.withoutPayload(r)
	r.Template = nil
	return m, PackedSize(r)
}

// changePack must precede a change of a pack's records.
func (s *Stream) changePack(k *plannedPack, rewrite bool) {
	if k == s.packs.open {
		s.closePack()
	}
	if !k.changed {
		s.packs.changed = append(s.packs.changed, k)
	}
	k.changedIn = s.planner.openNumber
	k.changed = true
	k.rewrite = k.rewrite || rewrite
}

// Peek returns the first planned message at or above from and its stored size, or nil. A packed message comes without its
// payload, and is valid until the next call on the stream.
func (s *Stream) Peek(from uint64) (m *record.Message, size uint64) {
	_, r := s.nextPacked(max(from, s.state.FirstSeq))
	if r == nil {
		m = s.Next(from)
		if m == nil {
			return nil, 0
		}
		_, r = s.nextPacked(m.Seq)
	}
	if r == nil {
		return m, StoredSize(m.Subject, m.Header, m.Payload)
	}
	return s.withoutPayload(r), PackedSize(r)
}

// nextPacked returns the first planned message at or above from if the pack at from has it.
func (s *Stream) nextPacked(from uint64) (*plannedPack, *pack.Record) {
	if s.packs == nil || from < s.state.FirstSeq || from > s.state.LastSeq {
		return nil, nil
	}
	if m, known := s.tail.peek(from); known && (m == nil || m.Seq != unrendered) {
		return nil, nil
	}
	k := s.packs.packAt(from)
	if k == nil {
		s.readPacks(from)
		k = s.packs.packAt(from)
		if k == nil {
			return nil, nil
		}
	}
	i := 0
	if len(k.records) > 0 && from > k.records[0].Seq { // without gaps, that is its position
		i = min(int(from-k.records[0].Seq), len(k.records))
	}
	for i > 0 && k.records[i-1].Seq >= from {
		i--
	}
	for ; i < len(k.records); i++ {
		if k.records[i].Template != nil {
			return k, &k.records[i]
		}
	}
	return nil, nil
}

func (c *packs) search(seq uint64) int {
	i, _ := slices.BinarySearchFunc(c.known, seq, func(k *plannedPack, seq uint64) int { return cmp.Compare(k.key, seq) })
	return i
}

// packAt returns the known pack that spans seq, or nil.
func (c *packs) packAt(seq uint64) *plannedPack {
	if i := c.search(seq); i < len(c.known) && c.known[i].first <= seq {
		return c.known[i]
	}
	return nil
}

// readPacks reads the pack at from, and at the start of the stream also the following ones. It stops at a known pack, whose
// row may be outdated.
func (s *Stream) readPacks(from uint64) {
	s.planner.notePackReader(s)
	s.packs.dropUnchanged(s.planner.appliedNumber, 0)
	c := s.packs
	left := packReadBytes
	ahead := from <= s.state.FirstSeq+pack.MaxRecords
	var plain *plannedPack // stands for the current run of ordinary messages
	s.fatalIf(s.planner.store.ScanRows(s.ID, from, from+packReadSeqs, func(key uint64, row []byte) bool {
		switch {
		case c.packAt(key) != nil:
			return false
		case plain != nil && !pack.Is(row):
			plain.key = key
		default:
			k := s.parsePack(from, key, row)
			c.known = slices.Insert(c.known, c.search(key), k)
			plain = nil
			if k.records == nil {
				plain = k
			}
		}
		from, left = key+1, left-len(row)
		return left > 0 && (ahead || plain != nil)
	}))
}

// parsePack reads a message row that is the first at or above from.
func (s *Stream) parsePack(from, key uint64, row []byte) *plannedPack {
	k := &plannedPack{first: from, key: key}
	if pack.Is(row) {
		k.bytes = len(row)
		k.records = make([]pack.Record, 0, min(key-from+1, pack.MaxRecords))
		s.fatalIf(pack.Each(key, bytes.Clone(row), func(r pack.Record) bool {
			k.first = min(k.first, r.Seq)
			k.records = append(k.records, r)
			return true
		}))
	}
	return k
}

// notePackReader makes the stream that has read packs least recently forget them, if too many have.
func (p *Planner) notePackReader(s *Stream) {
	p.packReaders = append(slices.DeleteFunc(p.packReaders, func(x *Stream) bool { return x == s }), s)
	if len(p.packReaders) > maxPackReaders {
		p.packReaders[0].packs.dropUnchanged(p.appliedNumber, 0)
		p.packReaders = slices.Delete(p.packReaders, 0, 1)
	}
}

// dropUnchanged drops the packs with no change after the envelope number applied, except small ones that start below keep.
func (c *packs) dropUnchanged(applied, keep uint64) {
	c.known = slices.DeleteFunc(c.known, func(k *plannedPack) bool {
		return k.changedIn <= applied && (k.first >= keep || k.bytes > packReadBytes)
	})
}

// applyPacks drops the packs that are not needed once an envelope is applied.
func (s *Stream) applyPacks(envelopeNumber uint64) {
	keep := uint64(0)
	if slices.Contains(s.planner.packReaders, s) {
		keep = s.state.FirstSeq + packReadSeqs
	}
	s.packs.dropUnchanged(envelopeNumber, keep)
	s.packs.known = slices.DeleteFunc(s.packs.known, func(k *plannedPack) bool {
		insideStream := k.first > s.state.FirstSeq && k.changedIn > 0
		return k.changedIn <= envelopeNumber && (k.key < s.state.FirstSeq || insideStream)
	})
}

// sealPacks adds to d the rows that the removals from packs make obsolete. A pack with other changes has to be written again
// after d, so its remaining records are returned. A pack that only loses the stream's first messages stays as it is.
func (s *Stream) sealPacks(d *command.Deletes) (remainders []plannedPack) {
	if s.packs == nil {
		return nil
	}
	s.closePack()
	remains := func(r pack.Record) bool { return r.Template != nil && r.Seq >= s.state.FirstSeq }
	for _, k := range s.packs.changed {
		rewrite := k.rewrite
		k.changed, k.rewrite = false, false
		if !rewrite && slices.ContainsFunc(k.records, remains) {
			continue
		}
		rest := plannedPack{key: k.key}
		stays := make(map[string]bool) // by subject
		for _, r := range k.records {
			if remains(r) {
				stays[r.Subject] = true
				rest.records = append(rest.records, r)
			}
		}
		for _, r := range k.records {
			if !stays[r.Subject] {
				stays[r.Subject] = true // it is deleted once
				d.Index = append(d.Index, command.IndexEntry{
					Kind: command.IndexSubject, Stream: s.ID, Name: r.Subject, Seq: k.key,
				})
			}
		}
		if len(rest.records) > 0 {
			remainders = append(remainders, rest)
		} else if k.key >= s.state.FirstSeq {
			d.Keys = append(d.Keys, command.Key{Stream: s.ID, Seq: k.key})
		}
	}
	s.packs.changed = nil
	return remainders
}

// storeRemainders adds the result of sealPacks to the open envelope.
func (s *Stream) storeRemainders(remainders []plannedPack) {
	for _, k := range remainders {
		s.planner.builder.StorePack(s.ID, k.key, pack.AppendRest(nil, k.key, k.records))
	}
}
