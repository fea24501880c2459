package restored

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A Phase is a pass over one kind of the queue's data.
type Phase int

// The phases, in their order. The zero value is that of a queue with nothing left to do.
const (
	CaughtUp Phase = iota
	Letters
	Jobs
	Records
	ErasedTenants
	CurrentTenants
	KeptJobs
)

// Next returns the phase that follows.
func (p Phase) Next() Phase { return (p + 1) % (KeptJobs + 1) }

// Options are the choices of a restore.
type Options struct {
	// RepeatEnded accepts that jobs run again which have ended since the backup. Without it, release 0.9.0 skipped them.
	RepeatEnded bool `json:"repeat_ended,omitempty"`
	// IncludeErased undoes the erasures since the backup.
	IncludeErased bool `json:"include_erased,omitempty"`
}

// Omitted counts the erased data that a restore has removed.
type Omitted struct {
	Jobs        uint64 `json:"jobs"`
	DeadLetters uint64 `json:"dead_letters"`
	Records     uint64 `json:"records"`
	Settings    uint64 `json:"tenant_settings"`
}

// State describes the latest restore of a queue.
type State struct {
	Options
	// Backup is the wall time of the backup, and BackupTime its cluster time.
	Backup     time.Time `json:"backup"`
	BackupTime int64     `json:"backup_time"`
	// UndoneUpTo is the time up to which erasures were undone. They no longer apply to this queue or to its backups.
	UndoneUpTo int64 `json:"undone_up_to,omitempty"`

	Phase Phase `json:"phase,omitempty"`
	// Next is the sequence, and After the tenant or the ID, at which the phase continues.
	Next    uint64    `json:"next,omitempty"`
	After   jobs.Name `json:"after,omitzero"`
	Omitted Omitted   `json:"omitted"`
	// Used is set once a job has left the queue, other than by expiry. Until then, the same restore would change nothing.
	Used bool `json:"used,omitempty"`
}

// A Row is a row of the queue itself, under consumer 0.
type Row struct{ Key, Value []byte }

// StoredKey returns the key of a Row as the store has it.
func StoredKey(key []byte) []byte { return append(make([]byte, 4), key...) }

// StateKey returns the key of the State.
func StateKey() []byte { return []byte{rowkind.RestoredState} }

// ParseState returns the zero value for a missing row.
func ParseState(value []byte) (s State) {
	_ = json.Unmarshal(value, &s) // Row has encoded it
	return s
}

// Row encodes the state.
func (s *State) Row() Row {
	value, _ := json.Marshal(s) // numbers and a time
	return Row{StateKey(), value}
}

// TenantRow encodes the current settings of a tenant, which replace those of the backup.
func TenantRow(settings *jsapi.TenantSettings) Row {
	name := jobs.TenantName(settings.Tenant)
	value, _ := json.Marshal(settings) // texts and numbers
	return Row{append([]byte{rowkind.RestoredTenant}, name[:]...), value}
}

// NextTenant decodes the first TenantRow above a name.
func NextTenant(rows jobs.Rows, after jobs.Name) (settings jsapi.TenantSettings, found bool) {
	from := slices.Concat([]byte{rowkind.RestoredTenant}, after[:], []byte{0})
	_, value, found := rows.Seek(from, []byte{rowkind.RestoredTenant + 1})
	if found {
		_ = json.Unmarshal(value, &settings) // TenantRow has encoded it
	}
	return settings, found
}

// DeleteInputs deletes the tenants, and the outcomes that release 0.9.0 may have stored.
func DeleteInputs(rows jobs.Rows) {
	rows.DeleteRange([]byte{rowkind.RestoredOutcome}, []byte{rowkind.RestoredTenant + 1})
}
