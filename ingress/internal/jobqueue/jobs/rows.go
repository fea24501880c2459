package jobs

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/writeback"
)

// Rows is the planned state of some rows. An implementation copies the arguments that it keeps, and its results need
// to stay valid only until the next call. It handles its own errors: a failed read finds nothing.
type Rows interface {
	Get(key []byte) (value []byte, ok bool)
	// Seek returns the first row with from <= key < to.
	Seek(from, to []byte) (key, value []byte, ok bool)
	Put(key, value []byte)
	Delete(key []byte)
	// DeleteRange deletes the rows with from <= key < to.
	DeleteRange(from, to []byte)
}

// Store is the Rows of one consumer. Only its Scheduler can read them, because the newest may be in a journal.
type Store interface {
	writeback.Store
	// Emptied is a hint from Flush: no row with from <= key < to is left, and many were deleted since the last Flush.
	Emptied(from, to []byte)
}

// ErrCorrupt reports a row that is missing or cannot be decoded.
var ErrCorrupt = errors.New("job index is corrupt")

// The first byte of a key. A purge deletes kindJob to kindDead as one range. The journal uses 0xf0 and 0xf1.
const (
	kindState = iota + 1
	kindLease
	kindJob
	kindEntry
	kindLane
	kindTurn
	kindKey
	kindChain
	kindBucket
	kindDead
	kindUnique
	kindReview
	kindSchedule
	kindRebuild
	kindKept
	kindHandover
)

// rowStore reads and writes the rows of one consumer, and records the first corrupt row. Its methods for sorted lists,
// packs and the kept rows of a Rebuild are in list.go, pack.go and kept.go.
type rowStore struct {
	buffer *writeback.Buffer
	store  Store // the Store beneath buffer
	err    error // see Scheduler.Err
	// dirty is set if the next Flush must write the state row.
	dirty bool
	phase rebuildPhase

	// Scratch space, so that building a key or a value does not allocate. endBuf is for the second key of a range.
	keyBuf, endBuf [40]byte
	valueBuf       [512]byte
	packBuf        []byte
}

func (rs *rowStore) get(key []byte) (value []byte, ok bool) { return rs.buffer.Get(key) }
func (rs *rowStore) put(key, value []byte)                  { rs.buffer.Put(key, value) }
func (rs *rowStore) delete(key []byte)                      { rs.buffer.Delete(key) }
func (rs *rowStore) deleteRange(from, to []byte)            { rs.buffer.DeleteRange(from, to) }

// putThrough writes a row that will not change soon directly to the Store, bypassing the buffer and its journal.
func (rs *rowStore) putThrough(key, value []byte) { rs.buffer.PutThrough(key, value) }

// seek returns the first row with from <= key < to.
func (rs *rowStore) seek(from, to []byte) (key, value []byte, ok bool) {
	return rs.buffer.Seek(from, to)
}

// The key functions share one buffer, so a key is valid until the next one is built.

func (rs *rowStore) numberKey(kind byte, n uint64) []byte {
	return binary.BigEndian.AppendUint64(append(rs.keyBuf[:0], kind), n)
}

func (rs *rowStore) nameKey(kind byte, name Name) []byte {
	return append(append(rs.keyBuf[:0], kind), name[:]...)
}

func (rs *rowStore) laneKey(id laneID) []byte {
	return append(rs.nameKey(kindLane, id.tenant), id.class())
}

func (rs *rowStore) chainKey(key Name, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(rs.nameKey(kindChain, key), seq)
}

// reportCorrupt records an error, unless the row is part of an old index that a Rebuild still reads.
func (rs *rowStore) reportCorrupt(row string) {
	if rs.err == nil && !rs.collecting() {
		rs.err = fmt.Errorf("%w: %s row is missing or invalid", ErrCorrupt, row)
	}
}

// checkDecoded reports whether d consumed exactly its row, and records the error otherwise.
func (rs *rowStore) checkDecoded(d *decoder, row string) bool {
	if !d.complete() {
		rs.reportCorrupt(row)
		return false
	}
	return true
}

func appendUints(b []byte, values ...uint64) []byte {
	for _, v := range values {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

func bit(set bool, mask uint64) uint64 { //nolint:revive // flag-parameter: the flag is the data.
	if set {
		return mask
	}
	return 0
}

// decoder reads the fields of a value. After an error it returns zeros.
type decoder struct {
	rest []byte
	bad  bool
}

// complete reports whether the whole value was read without an error.
func (d *decoder) complete() bool { return !d.bad && len(d.rest) == 0 }

func (d *decoder) number() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.rest, d.bad = nil, true
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *decoder) upTo(limit uint64) uint64 {
	v := d.number()
	if v > limit {
		d.rest, d.bad = nil, true
		return 0
	}
	return v
}

func (d *decoder) time() int64 { return int64(d.number()) }

func (d *decoder) name() (name Name) {
	n := copy(name[:], d.rest)
	d.rest, d.bad = d.rest[n:], d.bad || n < len(name)
	return name
}

// entry describes a job and its position. It is the value of a job row and of a chain row, and part of a lease row.
type entry struct {
	suspicion

	seq         uint64
	lane        laneID
	key, unique Name
	at          int64
	deliveries  uint64 // without those that ended in a snooze
	limits      Limits
	wait        wait
	resumed     bool
	delayed     bool  // at was in the future when the entry was made
	dead        bool  // at is its position in the dead list
	backoff     bool  // its last wait was chosen by the server, and not by a nak
	parked      bool  // it owns its key here, but another consumer holds it
	snoozed     bool  // a delivery has ended without using an attempt
	counted     bool  // it is in a chain, and in the urgency of its key
	kept        bool  // a Rebuild has it, outside of the index; not stored
	raised      uint8 // how far the priority of its lane is above its own
}

// The flags of an encoded entry.
const (
	flagResumed = 1 << iota
	flagDelayed
	flagDead
	flagTenant
	flagKey
	flagUnique
	flagBackoff // release 0.2.0 ignores it
	flagParked
	flagSnoozed
	flagLimits
	flagRetry
	flagCounted
	flagRaised
	flagSuspect
	flagReserved
	flagWait
)

func newEntry(job *Job) entry {
	return entry{
		seq: job.Seq, lane: laneID{tenant: job.Tenant, priority: job.Priority}, key: job.Key, unique: job.Unique,
		at: job.Due, delayed: job.Due > job.Time, limits: job.Limits,
	}
}

func (e *entry) pos() pos { return pos{e.at, e.seq} }

func (e *entry) append(b []byte) []byte {
	var none Name
	flags := bit(e.resumed, flagResumed) | bit(e.delayed, flagDelayed) | bit(e.dead, flagDead) |
		bit(e.backoff, flagBackoff) | bit(e.parked, flagParked) | bit(e.lane.reserved, flagReserved) |
		bit(e.snoozed, flagSnoozed) | bit(e.limits != Limits{}, flagLimits) | bit(e.limits.Retry.Set, flagRetry) |
		bit(e.counted, flagCounted) | bit(e.raised > 0, flagRaised) | bit(e.suspect(), flagSuspect) |
		bit(e.wait != wait{}, flagWait) |
		bit(e.lane.tenant != none, flagTenant) | bit(e.key != none, flagKey) | bit(e.unique != none, flagUnique)
	b = appendUints(b, flags, uint64(e.lane.priority), e.seq, uint64(e.at), e.deliveries)
	for _, name := range [...]Name{e.lane.tenant, e.key, e.unique} {
		if name != none {
			b = append(b, name[:]...)
		}
	}
	if flags&flagLimits != 0 {
		b = appendUints(b, uint64(e.limits.Attempts), uint64(e.limits.Timeout))
	}
	if r := e.limits.Retry; r.Set {
		b = appendUints(b, uint64(r.Base), uint64(r.Max+1))
	}
	if e.raised > 0 {
		b = appendUints(b, uint64(e.raised))
	}
	if e.suspect() {
		b = appendUints(b, uint64(e.losses), uint64(e.share))
	}
	if flags&flagWait != 0 {
		b = appendUints(b, uint64(e.wait.since), uint64(e.wait.until-e.wait.since))
	}
	return b
}

func (d *decoder) entry() (e entry) {
	flags := d.number()
	e.resumed, e.delayed, e.dead = flags&flagResumed != 0, flags&flagDelayed != 0, flags&flagDead != 0
	e.backoff, e.parked, e.snoozed = flags&flagBackoff != 0, flags&flagParked != 0, flags&flagSnoozed != 0
	e.lane.priority, e.seq, e.at, e.deliveries = uint8(d.upTo(priorities-1)), d.number(), d.time(), d.number()
	e.lane.reserved = flags&flagReserved != 0
	if flags&flagTenant != 0 {
		e.lane.tenant = d.name()
	}
	if flags&flagKey != 0 {
		e.key = d.name()
	}
	if flags&flagUnique != 0 {
		e.unique = d.name()
	}
	if flags&flagLimits != 0 {
		e.limits = Limits{Attempts: int(d.number()), Timeout: time.Duration(d.number())}
	}
	if flags&flagRetry != 0 {
		e.limits.Retry = Retry{Set: true, Base: time.Duration(d.number()), Max: time.Duration(d.number()) - 1}
	}
	if e.counted = flags&flagCounted != 0; flags&flagRaised != 0 {
		e.raised = uint8(d.upTo(uint64(e.lane.priority)))
	}
	if flags&flagSuspect != 0 {
		e.suspicion = suspicion{uint32(d.upTo(math.MaxUint32)), uint32(d.upTo(math.MaxUint32))}
	}
	if flags&flagWait != 0 {
		e.wait.since = d.time()
		e.wait.until = e.wait.since + d.time()
	}
	return e
}

// jobRow returns the entry of a job that is resumed, parked or dead. Other jobs have no job row, but a Rebuild may keep
// their entries.
func (rs *rowStore) jobRow(seq uint64) (entry, bool) {
	value, ok := rs.get(rs.numberKey(kindJob, seq))
	if !ok || rs.collecting() {
		return rs.keptEntry(seq)
	}
	d := decoder{rest: value}
	e := d.entry()
	return e, rs.checkDecoded(&d, "job")
}

func (rs *rowStore) putJobRow(e *entry) {
	rs.put(rs.numberKey(kindJob, e.seq), e.append(rs.valueBuf[:0]))
}
