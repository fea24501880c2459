package removal

import (
	"encoding/binary"
	"encoding/json"
	"maps"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/kept"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Level is the feature level from which a queue has removals.
const Level = 17

// Removal is the value of a removal's row.
type Removal struct {
	jsapi.JobRemoval
	Token string `json:"token"`
	// Hash stands for the values of Hashed; see SetSelection.
	Hash []byte `json:"hash,omitempty"`
	// Bytes is the size of the kept jobs' messages.
	Bytes uint64 `json:"bytes,omitempty"`
	// Letter is the last dead letter before the removal.
	Letter uint64 `json:"letter,omitempty"`
	// OpenAt is the time of its latest request while more are to come, and otherwise 0.
	OpenAt int64 `json:"open_at,omitempty"`
}

// Root returns the root under which package kept has the jobs of a removal. Unlike the removal's row, a root still tells a
// purge from a cancel once the removal has expired. The number 0 stands for a removal without a row.
func Root(number uint64, action string) uint64 {
	root := kept.FirstRemoval + number<<1
	if action == jsapi.BulkPurge {
		root++
	}
	return root
}

// Root returns the removal's root.
func (r *Removal) Root() uint64 { return Root(r.Number, r.Action) }

// IsRoot reports whether a root is that of a removal, and not a dead job.
func IsRoot(root uint64) bool { return root >= kept.FirstRemoval }

// IsPurge reports whether a root is that of a purge.
func IsPurge(root uint64) bool { return IsRoot(root) && root&1 != 0 }

// Omit counts a job that an undo does not resume.
func (r *Removal) Omit(seq uint64, why jsapi.Omission) {
	if len(r.OmittedJobs) == 0 {
		r.Omitted, r.OmittedJobs = map[jsapi.Omission]uint64{}, map[jsapi.Omission][]uint64{}
	}
	r.Omitted[why]++
	if len(r.OmittedJobs[why]) < jsapi.MaxNamedOmissions {
		r.OmittedJobs[why] = append(r.OmittedJobs[why], seq)
	}
}

// BeginUndo forgets the omissions whose jobs are still kept, because the undo examines those jobs again.
func (r *Removal) BeginUndo() {
	r.Undone, r.Error, r.OpenAt = true, "", 0
	for _, why := range []jsapi.Omission{jsapi.OmittedLaterCancel, jsapi.OmittedNotAccepted} {
		delete(r.Omitted, why)
		delete(r.OmittedJobs, why)
	}
}

// State is the value of the row that all removals share.
type State struct {
	// Last is the number of the newest removal. The removals up to Dropped keep no jobs, and those up to Deleted have no
	// row.
	Last    uint64 `json:"last"`
	Dropped uint64 `json:"dropped,omitempty"`
	Deleted uint64 `json:"deleted,omitempty"`
	// Jobs and Bytes are the sums of Kept and Bytes of all removals.
	Jobs  uint64 `json:"jobs,omitempty"`
	Bytes uint64 `json:"bytes,omitempty"`
	// Undoing are the removals of the running undo. Next is the sequence with which it continues, or 0 before its first job.
	Undoing []uint64 `json:"undoing,omitempty"`
	Next    uint64   `json:"next,omitempty"`
}

// Store holds the removals of one queue.
type Store struct {
	// State must be changed only after a call of Edit, Add or Touch in the same envelope.
	State
	rows    jobs.Rows
	touch   func()
	changed map[uint64]*Removal // since the last Flush; nil if the state has not changed either
}

// Load returns the Store of a queue's rows. touch must ensure a call of Flush.
func Load(rows jobs.Rows, touch func()) *Store {
	s := &Store{rows: rows, touch: touch}
	s.Reload()
	return s
}

// Reload discards what the Store has in memory.
func (s *Store) Reload() {
	s.State, s.changed = State{}, nil
	if value, ok := s.rows.Get([]byte{rowkind.RemovalState}); ok {
		_ = json.Unmarshal(value, &s.State) // Flush has encoded it
	}
}

func rowKey(number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{rowkind.Removal}, number)
}

func tokenKey(token string) []byte { return append([]byte{rowkind.RemovalToken}, token...) }

// Touch makes Flush write the State.
func (s *Store) Touch() {
	if s.changed == nil {
		s.changed = map[uint64]*Removal{}
		s.touch()
	}
}

// Flush writes the changes.
func (s *Store) Flush() {
	if s.changed == nil {
		return
	}
	for number, r := range s.changed {
		value, _ := json.Marshal(r) // texts and numbers
		s.rows.Put(rowKey(number), value)
	}
	value, _ := json.Marshal(s.State)
	s.rows.Put([]byte{rowkind.RemovalState}, value)
	s.changed = nil
}

// Get returns a removal, which the caller must not change, or nil.
func (s *Store) Get(number uint64) *Removal {
	if r := s.changed[number]; r != nil || number <= s.Deleted {
		return r
	}
	r := new(Removal)
	value, ok := s.rows.Get(rowKey(number))
	if !ok || json.Unmarshal(value, r) != nil {
		return nil
	}
	return r
}

// Edit is Get for a caller that changes the removal, but keeps no pointer to it beyond the envelope.
func (s *Store) Edit(number uint64) *Removal {
	r := s.Get(number)
	if r != nil {
		s.Touch()
		s.changed[number] = r
	}
	return r
}

// NumberOf returns the number of the removal with a root, or 0.
func NumberOf(root uint64) uint64 {
	if !IsRoot(root) {
		return 0
	}
	return (root - kept.FirstRemoval) >> 1
}

// Keeper is Edit for the removal with a root. It returns nil unless that removal keeps jobs.
func (s *Store) Keeper(root uint64) *Removal {
	if NumberOf(root) <= s.Dropped {
		return nil
	}
	r := s.Edit(NumberOf(root))
	if r == nil || r.Permanent != "" {
		return nil
	}
	return r
}

// Find returns the number of the removal with a token, or 0.
func (s *Store) Find(token string) uint64 {
	value, _ := s.rows.Get(tokenKey(token))
	number, _ := binary.Uvarint(value)
	return number
}

// Add gives a new removal its number.
func (s *Store) Add(r *Removal) {
	s.Touch()
	s.Last++
	r.Number = s.Last
	s.changed[r.Number] = r
	s.rows.Put(tokenKey(r.Token), binary.AppendUvarint(nil, r.Number))
}

// Delete deletes a removal that keeps no jobs.
func (s *Store) Delete(r *Removal) {
	s.Touch()
	delete(s.changed, r.Number)
	s.rows.Delete(rowKey(r.Number))
	s.rows.Delete(tokenKey(r.Token))
}

// Withdraw deletes a removal that has had no effect. If it is the newest, the next one gets its number.
func (s *Store) Withdraw(r *Removal) {
	s.Delete(r)
	if r.Number == s.Last && r.Number > s.Dropped {
		s.Last--
	}
}

// Count adds a job of a size to the jobs that a removal keeps.
func (s *Store) Count(r *Removal, size uint64) {
	r.Kept++
	r.Bytes += size
	s.Jobs++
	s.Bytes += size
}

// Uncount reverses Count.
func (s *Store) Uncount(r *Removal, size uint64) {
	r.Kept--
	r.Bytes -= size
	s.Jobs--
	s.Bytes -= size
}

// DropOldest makes the oldest removal permanent that has not been dropped. The owner then deletes its jobs.
func (s *Store) DropOldest(why string) {
	s.Touch()
	s.Dropped++
	r := s.Edit(s.Dropped)
	if r == nil || r.Permanent != "" || (r.Kept == 0 && r.Undone) {
		return
	}
	s.Jobs -= r.Kept
	s.Bytes -= r.Bytes
	r.Kept, r.Bytes = 0, 0
	r.Permanent = why
}

// Describe returns a copy of the removal for a reply.
func (r *Removal) Describe() jsapi.JobRemoval {
	described := r.JobRemoval
	described.Omitted, described.OmittedJobs = maps.Clone(r.Omitted), maps.Clone(r.OmittedJobs)
	return described
}

// Purge forgets all removals, after all jobs and all kept jobs were deleted at once. Their numbers are not used again.
func (s *Store) Purge() {
	if s.Last > s.Deleted {
		s.rows.DeleteRange([]byte{rowkind.Removal}, []byte{rowkind.RemovalToken + 1})
		s.Touch()
		clear(s.changed)
		s.State = State{Last: s.Last, Dropped: s.Last, Deleted: s.Last}
	}
}
