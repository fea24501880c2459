package jobs

import (
	"encoding/binary"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

// Unique maps the unique names and IDs of a queue to the jobs that hold them. All consumers of the queue share it. Its
// methods do nothing for the zero Name.
type Unique struct{ Rows Rows }

func uniqueKey(name Name) []byte { return append([]byte{rowkind.Unique}, name[:]...) }

// UniqueName returns the Job.Unique of a job on a subject.
func UniqueName(tenant, subject, name string) Name {
	return hashName(TenantName(tenant), subject, []byte(name))
}

// Lookup returns the sequence of the job that holds a name.
func (u Unique) Lookup(name Name) (seq uint64, ok bool) {
	if name == (Name{}) {
		return 0, false
	}
	value, _ := u.Rows.Get(uniqueKey(name))
	seq, n := binary.Uvarint(value)
	return seq, n > 0
}

// Assign gives a name to a job that was just stored. An earlier job loses it.
func (u Unique) Assign(name Name, seq uint64) {
	if name != (Name{}) {
		u.Rows.Put(uniqueKey(name), binary.AppendUvarint(nil, seq))
	}
}

// Release frees a name if this job holds it. The owner calls it for every job that leaves the stream.
func (u Unique) Release(name Name, seq uint64) {
	if current, ok := u.Lookup(name); ok && current == seq {
		u.Rows.Delete(uniqueKey(name))
	}
}

// Drop frees an ID. Unlike Release it does not check which job has it, because no other stored job can have that ID.
func (u Unique) Drop(id Name) {
	if id != (Name{}) {
		u.Rows.Delete(uniqueKey(id))
	}
}

// Purge frees all names.
func (u Unique) Purge() { u.Rows.DeleteRange([]byte{rowkind.Unique}, []byte{rowkind.Unique + 1}) }
