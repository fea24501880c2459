package defaultid

import (
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	prefix   = "job-"
	timeBase = 36
)

// Rule knows which jobs of a queue have a default ID.
type Rule struct {
	rows  jobs.Rows
	first uint64 // the lowest sequence with a default ID, or 0 before Begin
}

// Load returns the Rule in a queue's rows.
func Load(rows jobs.Rows) *Rule {
	r := &Rule{rows: rows}
	r.Reload()
	return r
}

// Reload reads the rule from the rows again.
func (r *Rule) Reload() {
	value, _ := r.rows.Get([]byte{rowkind.FirstDefaultID})
	r.first, _ = binary.Uvarint(value)
}

// Begin gives default IDs to the jobs after lastStarted. Earlier jobs may have run without one, and an ID must not change
// between attempts. Only the first call has an effect.
func (r *Rule) Begin(lastStarted uint64) {
	if r.first == 0 {
		r.first = lastStarted + 1
		r.rows.Put([]byte{rowkind.FirstDefaultID}, binary.AppendUvarint(nil, r.first))
	}
}

// Begun reports whether Begin has been called for the queue.
func (r *Rule) Begun() bool { return r.first != 0 }

// derive returns the default ID of the job that was stored with this sequence and time, or "" if that job is too old.
func (r *Rule) derive(seq uint64, stored int64) string {
	if r.first == 0 || seq < r.first {
		return ""
	}
	return Format(seq, stored)
}

// Format returns the default ID for a sequence and a time.
func Format(seq uint64, stored int64) string {
	return prefix + strconv.FormatUint(seq, 10) + "-" + strconv.FormatInt(stored, timeBase)
}

// Names reports whether an ID is the one that is derived from a job.
func Names(id string, job *jsapi.JobInfo) bool {
	return job.ID == "" && SeqOf(id) == job.Seq && id == Format(job.Seq, job.Published.UnixNano())
}

// SeqOf returns the sequence in what may be a default ID, or 0. The caller compares the ID with that of the job.
func SeqOf(id string) uint64 {
	rest, isDefault := strings.CutPrefix(id, prefix)
	digits, _, _ := strings.Cut(rest, "-")
	seq, err := strconv.ParseUint(digits, 10, 64)
	if !isDefault || err != nil {
		return 0
	}
	return seq
}

func isNamed(header []byte) bool {
	return jobs.HeaderValue(header, jsapi.HdrJobID) != nil || jobs.HeaderValue(header, jobs.HdrAlias) != nil
}

// Pin returns a job with the default ID as its alias, unless it has an ID or an alias. For a job that is too old, the
// alias is empty, so that a redrive does not give it an ID.
func (r *Rule) Pin(m *record.Message) *record.Message {
	if r.first == 0 || isNamed(m.Header) {
		return m
	}
	const room = 80 // for the version line and the alias
	block := jsapi.BeginHeader(make([]byte, 0, len(m.Header)+room), m.Header)
	pinned := *m
	pinned.Header = jsapi.EndHeader(jsapi.AppendHeader(block, jobs.HdrAlias, r.derive(m.Seq, m.Time)))
	return &pinned
}

// Of returns the ID that the handler of a job sees, or "".
func (r *Rule) Of(m *record.Message) string {
	header := r.Pin(m).Header
	if id := jobs.HeaderValue(header, jsapi.HdrJobID); id != nil {
		return string(id)
	}
	return string(jobs.HeaderValue(header, jobs.HdrAlias))
}
