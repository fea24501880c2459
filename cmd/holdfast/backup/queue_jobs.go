package backup

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// The key of a part of a workflow's waits is "Q", the stream, the consumer 0, the kind, the sequence and the part's number.
// See "Workflow journals and mailboxes" in docs/contributing/formats.md.
const (
	waitsKeySize = 1 + 4 + 4 + 1 + 8 + 1
	waitsKind    = "\x00\x00\x00\x00\xa3"
)

// savedJob is a message of a queue in a backup. Its times are in nanoseconds.
type savedJob struct {
	seq        uint64
	published  int64
	id, tenant string
	subject    string
	// deadline is the end of its TTL, or of its first wait for an event, or 0.
	deadline int64
}

// savedJobs collects the jobs of a queue from its rows, which come in key order.
type savedJobs struct {
	list  []savedJob
	waits []byte // the parts so far of one job's waits

	undoneUpTo int64 // see restored.State
}

func (j *savedJobs) addRow(key, value []byte) error {
	switch {
	case storage.IsMessageRow(key) && !pack.Is(value): // only a history has packs
		m, err := record.ParseMessage(binary.BigEndian.Uint64(key[len(key)-8:]), value)
		if err != nil {
			return err
		}
		job := savedJob{seq: m.Seq, published: m.Time, subject: subjectOfJobs(&m)}
		job.id = string(jobs.HeaderValue(m.Header, jsapi.HdrJobID))
		job.tenant = string(jobs.HeaderValue(m.Header, jsapi.HdrJobTenant))
		text, _ := jsapi.HeaderGet(m.Header, jsapi.HdrTTL)
		if ttl, _ := jsapi.ParseTTL(text); ttl > 0 {
			job.deadline = jsapi.After(m.Time, int64(ttl))
		}
		j.list = append(j.list, job)
	case key[0] == 'Q' && bytes.Equal(key[5:], restored.StoredKey(restored.StateKey())):
		j.undoneUpTo = restored.ParseState(value).UndoneUpTo
	case len(key) == waitsKeySize && key[0] == 'Q' && string(key[5:10]) == waitsKind:
		if key[waitsKeySize-1] == 0 {
			j.waits = j.waits[:0]
		}
		j.waits = append(j.waits, value...)
		var waits []jsapi.JobWait
		if json.Unmarshal(j.waits, &waits) == nil { // otherwise a part follows
			j.addWaits(binary.BigEndian.Uint64(key[10:]), waits)
		}
	}
	return nil
}

// addWaits ignores sleeps and backoffs, whose ends are no failures.
func (j *savedJobs) addWaits(seq uint64, waits []jsapi.JobWait) {
	i, found := j.find(seq)
	for _, w := range waits {
		awaitsEvent := len(w.Signals)+len(w.Topics)+len(w.Batch) > 0
		if until := w.Until * int64(time.Millisecond); found && awaitsEvent && until != 0 {
			if job := &j.list[i]; job.deadline == 0 || until < job.deadline {
				job.deadline = until
			}
		}
	}
}

func (j *savedJobs) find(seq uint64) (position int, found bool) {
	return slices.BinarySearchFunc(j.list, seq, func(job savedJob, seq uint64) int { return cmp.Compare(job.seq, seq) })
}

// from returns the jobs from the queue's first sequence on. Obsolete rows may remain below that.
func (j *savedJobs) from(first uint64, queue *jsapi.StreamConfig) []savedJob {
	i, _ := j.find(first)
	list, settings := j.list[i:], queue.JobQueue()
	for i := range list {
		tenant, _ := settings.FromSubject(list[i].subject)
		list[i].tenant = cmp.Or(tenant, list[i].tenant)
	}
	return list
}

// subjectOfJobs returns the subject of a job, or that of the jobs of a schedule.
func subjectOfJobs(m *record.Message) string {
	target, _ := jsapi.HeaderGet(m.Header, jsapi.HdrScheduleTarget)
	return strings.Clone(cmp.Or(string(target), m.Subject))
}

// countPassedDeadlines counts the jobs whose deadlines have passed since the backup.
func (q *foundQueue) countPassedDeadlines() {
	for _, job := range q.jobs {
		if deadline := time.Unix(0, job.deadline-q.saved.Offset); deadline.After(q.Created) && time.Now().After(deadline) {
			q.PassedDeadlines++
		}
	}
}
