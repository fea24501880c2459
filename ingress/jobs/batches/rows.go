package batches

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// Rows is the planned state of a queue's own rows. See jobs.Rows.
type Rows interface {
	Get(key []byte) (value []byte, ok bool)
	Seek(from, to []byte) (key, value []byte, ok bool)
	Put(key, value []byte)
	Delete(key []byte)
	DeleteRange(from, to []byte)
}

// Role is how a job relates to a batch.
type Role byte

// The roles. Their numbers are stored.
const (
	Member Role = iota
	Waiter
	// roleTag marks a link that is a tag. In place of a sequence, its key has the tag and a value of 56 bits.
	roleTag
)

// The tags.
const (
	tagLetter     uint64 = (iota + 1) << 56 // a dead letter of a member or waiter
	tagRedriven                             // a job whose letter was redriven; the row may have the job that needed it
	tagRejected                             // the identity of a member that was rejected
	tagAlias                                // the identity of a duplicate; the row has the sequence of its original
	tagStopping                             // a member that has ended, but whose worker still holds a lease
	tagPosition                             // a position; the row has the sequence of its member
	tagTied                                 // a job that has ended, and may still have ties to the batch
	tagEarlier                              // a job that had its members as children before a restart
	tagVisited                              // the root of a cascade that has reached the batch; the row has any keeper
	tagSuperseded                           // a restart of the parent, which no longer needs the members below its sequence
	tagValue      uint64 = 1<<56 - 1
)

// The link of a stand-in holds the batch's name while the job is stored. It holds linkDead once the job has died and
// its joined row remains for a redrive, and linkWithdrawn once a cancel has taken it out. Other links are empty.
const (
	linkDead      = 1
	linkWithdrawn = 2
)

// The key functions share one buffer, so a key is valid until the next one is built.

func (s *Set) numberKey(kind byte, n uint64) []byte {
	return binary.BigEndian.AppendUint64(append(s.keyBuf[:0], kind), n)
}

func (s *Set) batchKey(name jobs.Name) []byte {
	return append(append(s.keyBuf[:0], rowkind.Batch), name[:]...)
}

func (s *Set) linkKey(id uint64, role Role, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(append(s.numberKey(rowkind.BatchLink, id), byte(role)), seq)
}

func (s *Set) tagKey(id, tag, value uint64) []byte { return s.linkKey(id, roleTag, tag|value&tagValue) }

func (s *Set) hasTag(b *batch, tag, value uint64) bool {
	return b.flags&flagTags != 0 && s.hasLink(b.id, roleTag, tag|value&tagValue)
}

// putTag stores a tag. The caller stores the batch.
func (s *Set) putTag(b *batch, tag, value uint64, row []byte) {
	b.flags |= flagTags
	s.rows.Put(s.tagKey(b.id, tag, value), row)
}

func (s *Set) idleKey(since int64, name jobs.Name) []byte {
	return append(s.numberKey(rowkind.BatchIdle, uint64(since)), name[:]...)
}

func (s *Set) hasLink(id uint64, role Role, seq uint64) bool {
	_, ok := s.rows.Get(s.linkKey(id, role, seq))
	return ok
}

// nextLink returns the first linked sequence at or above from, or 0.
func (s *Set) nextLink(id uint64, role Role, from uint64) uint64 {
	end := append(s.valueBuf[:0], s.linkKey(id, role+1, 0)...)
	key, _, ok := s.rows.Seek(s.linkKey(id, role, from), end)
	if !ok {
		return 0
	}
	return binary.BigEndian.Uint64(key[len(key)-8:])
}

// encodeNumbers returns the numbers as uvarints, in a buffer that is valid until the next value is built.
func (s *Set) encodeNumbers(numbers ...uint64) []byte {
	return codec.AppendUvarints(s.valueBuf[:0], numbers...)
}

// decodeNumbers reads the numbers at the start of a value, and returns the rest.
func (s *Set) decodeNumbers(value []byte, numbers ...*uint64) []byte {
	r := codec.Reader{Rest: value}
	r.Uvarints(numbers...)
	if r.Failed {
		s.markCorrupt()
	}
	return r.Rest
}

// appendExtended appends the numbers of feature level 11 to a value, unless all are 0.
func appendExtended(value []byte, numbers ...uint64) []byte {
	if slices.Max(numbers) > 0 {
		for _, n := range numbers {
			value = binary.AppendUvarint(value, n)
		}
	}
	return value
}

func (s *Set) markCorrupt() {
	s.err = fmt.Errorf("%w: a row of a batch is missing or invalid", jobs.ErrCorrupt)
}

// state is the value of the state row, which exists while there is a batch or a task.
type state struct {
	batches, lastID     uint64
	firstTask, nextTask uint64
	steps               uint64 // wait rows with waitStep
	idle, idleFloor     uint64 // the number of idle rows, and a time before which there is none
	empty, rejected     uint64 // batches with flagEmpty, which are not in batches; the sum of batch.rejected
	joined              uint64 // the number of joined rows
	tied                uint64 // the number of rows of ties
}

func (s *Set) saveState() {
	key := append(s.keyBuf[:0], rowkind.BatchState)
	if s.batches+s.empty+s.steps+s.joined+s.tied == 0 && s.firstTask == s.nextTask {
		s.state = state{}
		s.rows.Delete(key)
		return
	}
	value := s.encodeNumbers(s.batches, s.lastID, s.firstTask, s.nextTask, s.steps, s.idle, s.idleFloor)
	s.rows.Put(key, appendExtended(value, s.empty, s.rejected, s.joined, s.tied))
}

// The flags of a batch row.
const (
	flagClosed = 1 << iota
	flagCancelled
	flagListed  // it has an idle row, which may be out of date
	flagTags    // it may have links with roleTag
	flagEmpty   // all its members were rejected, so it counts as unknown
	flagResults // it has positions, or was declared to have no members
	flagDropped // its results are no longer kept
	flagTree    // it was cancelled with the descendants of its members
	flagResumed // its failed members were skipped
	flagJoined  // it has had a member; only a Preview uses it
	flagHandled // redrives skip its members
)

// batch is the value of a batch row.
type batch struct {
	name jobs.Name
	// id distinguishes its links from those of a forgotten batch of the same name.
	id, flags                      uint64
	pending, done, failed, waiters uint64
	created, ended, idleSince      uint64
	rejected                       uint64 // members that were rejected and have not been published again
	letter                         uint64 // the first of its dead letters that may still exist, or 0
	holders, readers               uint64 // the stored jobs that hold it; the jobs and dead letters with tieResults
}

func (b *batch) isIdle() bool    { return b.pending == 0 && b.waiters == 0 && b.holders == 0 }
func (b *batch) closed() bool    { return b.flags&flagClosed != 0 }
func (b *batch) cancelled() bool { return b.flags&flagCancelled != 0 }

func (b *batch) hasResults() bool { return b.flags&(flagResults|flagDropped) == flagResults }

// readBatch returns a batch, and whether it exists. A batch whose members were all rejected is returned with false.
func (s *Set) readBatch(name jobs.Name) (b batch, ok bool) {
	b.name = name
	if s.batches+s.empty == 0 {
		return b, false
	}
	value, ok := s.rows.Get(s.batchKey(name))
	if !ok {
		return b, false
	}
	value = s.decodeNumbers(value,
		&b.id, &b.flags, &b.pending, &b.done, &b.failed, &b.waiters, &b.created, &b.ended, &b.idleSince)
	if len(value) > 0 {
		s.decodeNumbers(value, &b.rejected, &b.letter, &b.holders, &b.readers)
	}
	return b, b.flags&flagEmpty == 0
}

func (s *Set) putBatch(b *batch) {
	value := s.encodeNumbers(b.id, b.flags, b.pending, b.done, b.failed, b.waiters, b.created, b.ended, b.idleSince)
	s.rows.Put(s.batchKey(b.name), appendExtended(value, b.rejected, b.letter, b.holders, b.readers))
}

// joinedBy returns the batches that a job has joined through duplicates, without their texts.
func (s *Set) joinedBy(seq uint64) (batches []jobs.Batch) {
	if s.joined == 0 {
		return nil
	}
	value, _ := s.rows.Get(s.numberKey(rowkind.BatchJoined, seq))
	for name := range slices.Chunk(value, len(jobs.Name{})) {
		if len(name) != len(jobs.Name{}) {
			s.markCorrupt()
			break
		}
		batches = append(batches, jobs.Batch{Name: jobs.Name(name)})
	}
	return batches
}

// putJoined replaces the joined row of a job. An empty list deletes it.
func (s *Set) putJoined(seq uint64, batches []jobs.Batch) {
	if s.joinedBy(seq) != nil {
		s.rows.Delete(s.numberKey(rowkind.BatchJoined, seq))
		s.joined--
		s.saveState()
	}
	var value []byte
	for _, b := range batches {
		value = append(value, b.Name[:]...)
	}
	if value != nil {
		s.rows.Put(s.numberKey(rowkind.BatchJoined, seq), value)
		s.joined++
		s.saveState()
	}
}

// The flags of a wait row.
const (
	waitStep   = 1 << iota // a worker's reply began it
	waitAlways             // the job runs whatever the outcome
	waitOver               // it no longer counts in its batches
	waitFailed             // the job must die
	waitAny                // the first batch that ends decides it
)

// wait is the value of a wait row. The row outlasts the wait itself if that was a step or has failed.
type wait struct {
	flags   uint64
	batches []jobs.Batch
}

func (s *Set) readWait(seq uint64) (w wait, ok bool) {
	value, ok := s.rows.Get(s.numberKey(rowkind.BatchWait, seq))
	if !ok {
		return w, false
	}
	const nameLen = len(jobs.Name{})
	value = s.decodeNumbers(value, &w.flags)
	for len(value) > 0 {
		var size uint64
		value = s.decodeNumbers(value, &size)
		if uint64(max(len(value)-nameLen, 0)) < max(size, 1) {
			s.markCorrupt()
			return w, false
		}
		w.batches = append(w.batches, jobs.Batch{Name: jobs.Name(value), Text: string(value[nameLen:][:size])})
		value = value[nameLen:][size:]
	}
	return w, true
}

func (s *Set) putWait(seq uint64, w wait) {
	value := s.encodeNumbers(w.flags)
	for _, b := range w.batches {
		value = append(append(binary.AppendUvarint(value, uint64(len(b.Text))), b.Name[:]...), b.Text...)
	}
	s.rows.Put(s.numberKey(rowkind.BatchWait, seq), value)
}
