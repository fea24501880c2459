package backup

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/engine/move"
	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/lineage"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// maxListed is how many other queues the error about a missing one names.
const maxListed = 20

// foundQueue is a queue in a backup, and the output of queue restore --json.
type foundQueue struct {
	Queue       string    `json:"queue"`
	Account     string    `json:"account"`
	File        string    `json:"file"`
	Created     time.Time `json:"created"`
	Jobs        uint64    `json:"jobs"`
	DeadLetters uint64    `json:"dead_letters"`
	Records     uint64    `json:"records"`
	Consumers   int       `json:"consumers"`
	Restored    bool      `json:"restored"`
	// PassedDeadlines counts the jobs whose TTL, or whose wait for an event, has ended since the backup.
	PassedDeadlines int `json:"passed_deadlines"`
	// Erased has the sequences of the jobs and schedules that were erased since. Omitted is only known after a restore.
	Erased  []uint64         `json:"erased,omitempty"`
	Omitted restored.Omitted `json:"omitted,omitzero"`
	// Repeated is set if an earlier command has restored the queue.
	Repeated bool `json:"repeated,omitempty"`

	saved      move.SavedQueue
	jobs       []savedJob
	lineage    lineage.Lineage
	erasures   erasure.Marks
	undoneUpTo int64 // see restored.State
}

// queueFinder collects the queues of one name from a backup.
type queueFinder struct {
	name      string
	manifest  archive.Manifest
	byAccount map[string]*foundQueue // Queue is empty if there are only dead letters or a history
	others    []string               // the names of other queues
	// consumers has an entry for each stream of the name. Their rows precede those of their stream.
	consumers map[record.StreamID][]record.RowChange
	jobs      map[record.StreamID]*savedJobs
	erasures  []record.MetaWrite // the rows of all queues of the name

	// The clock of the group that is being read, and its latest description, which directly precedes the stream's state.
	time        int64
	timeline    timeline.Timeline
	description record.RowChange
}

func newQueueFinder(name string) *queueFinder {
	return &queueFinder{
		name: name, byAccount: make(map[string]*foundQueue), consumers: make(map[record.StreamID][]record.RowChange),
		jobs: make(map[record.StreamID]*savedJobs),
	}
}

// readBackup reads a whole backup, and returns an error unless it is intact.
func (f *queueFinder) readBackup(backup io.Reader) error {
	r, err := archive.NewReader(backup)
	if err != nil {
		return err
	}
	f.manifest = r.Manifest
	if f.manifest.FeatureLevel > replication.FeatureLevel || f.manifest.RowFormat > storage.FormatVersion {
		return fmt.Errorf("%w, %q", archive.ErrNewer, f.manifest.Version)
	}
	read := f.readDirectoryRow
	for _, group := range f.manifest.Groups {
		f.time, f.timeline = group.Time, timeline.Timeline{}
		if err := r.ReadGroup(read); err != nil {
			return err
		}
		read = f.readRow
	}
	return nil
}

func (f *queueFinder) readDirectoryRow(key, value []byte) error {
	if bytes.HasPrefix(key, []byte(erasure.RowPrefix)) && bytes.Contains(key, []byte(url.PathEscape(f.name))) {
		f.erasures = append(f.erasures, record.MetaWrite{Key: string(key), Value: bytes.Clone(value)})
	}
	if !bytes.HasPrefix(key, []byte(replication.StreamPrefix)) {
		return nil
	}
	var row record.StreamRow
	err := json.Unmarshal(value, &row)
	if row.Name == f.name {
		f.consumers[row.ID], f.jobs[row.ID] = nil, new(savedJobs)
	}
	return err
}

func (f *queueFinder) readRow(key, value []byte) error {
	keep := func() record.RowChange {
		return record.RowChange{Op: record.RowPut, Key: bytes.Clone(key), Value: bytes.Clone(value)}
	}
	switch id, kind := storage.ClassifyRow(key); kind {
	case storage.RowConsumerDescription:
		if rows, wanted := f.consumers[id]; wanted {
			f.consumers[id] = append(rows, keep())
		}
	case storage.RowStreamDescription:
		f.description = keep()
	case storage.RowStreamState:
		return f.addStream(move.SavedStream{ID: id, Description: f.description, State: keep()})
	case storage.RowOther:
		if jobs := f.jobs[id]; jobs != nil {
			return jobs.addRow(key, value)
		}
		row, err := storage.ExportedMetaRow(key, value)
		if row.Key == "clock" {
			return json.Unmarshal(row.Value, &f.timeline)
		}
		return err
	}
	return nil
}

func (f *queueFinder) addStream(s move.SavedStream) error {
	d, errDescription := plan.ParseStreamDescription(s.Description.Value)
	state, errState := record.ParseStreamState(s.State.Value)
	if err := cmp.Or(errDescription, errState); err != nil {
		return fmt.Errorf("%w: stream %d: %w", archive.ErrCorrupt, s.ID, err)
	}
	s.Name, s.Consumers = d.Config.Name, f.consumers[s.ID]
	q := cmp.Or(f.byAccount[d.Account], &foundQueue{Account: d.Account})
	position := 0
	switch isQueue := d.Config.IsJobQueue(); {
	case isQueue && s.Name != f.name:
		f.others = append(f.others, s.Name)
		return nil
	case isQueue:
		q.Queue, q.saved.Offset = s.Name, f.timeline.Offset
		q.Jobs, q.Consumers = state.Messages, len(s.Consumers)
		if jobs := f.jobs[s.ID]; jobs != nil {
			q.jobs, q.undoneUpTo = jobs.from(state.FirstSeq, d.Config), jobs.undoneUpTo
		}
		q.lineage = lineage.Lineage{Created: d.Created, Rewind: d.Rewind}
		position = len(q.saved.Streams)
	case d.Config.DeadLetterFor() == f.name:
		q.DeadLetters += state.Messages
	case d.Config.HistoryFor() == f.name:
		q.Records += state.Messages
	default:
		return nil
	}
	q.saved.Time = max(q.saved.Time, f.time)
	q.saved.Streams = slices.Insert(q.saved.Streams, position, s)
	f.byAccount[d.Account] = q
	return nil
}

// choose returns the queue of an account, or without one the only queue of the name.
func (f *queueFinder) choose(account string) (*foundQueue, error) {
	maps.DeleteFunc(f.byAccount, func(_ string, q *foundQueue) bool { return q.Queue == "" })
	accounts := slices.Sorted(maps.Keys(f.byAccount))
	switch len(accounts) {
	case 0:
		others := slices.Compact(slices.Sorted(slices.Values(f.others)))
		return nil, fmt.Errorf("the backup of %s has no job queue %q; check the name, or use an earlier backup; "+
			"its queues include %q", f.manifest.Created.Format(time.RFC3339), f.name, others[:min(len(others), maxListed)])
	case 1:
		account = cmp.Or(account, accounts[0])
	}
	q := f.byAccount[account]
	if q == nil {
		return nil, shell.Usage(fmt.Errorf("the accounts with a queue %q are %q; give one in --account", f.name, accounts))
	}
	q.Created, q.saved.Created = f.manifest.Created, f.manifest.Created
	q.saved.Account, q.saved.Name = account, f.name
	q.saved.Cluster, q.saved.Jobs = f.manifest.Cluster, q.Jobs
	q.saved.FeatureLevel, q.saved.RowFormat = f.manifest.FeatureLevel, f.manifest.RowFormat
	q.erasures = make(erasure.Marks)
	for _, row := range f.erasures {
		if strings.HasPrefix(row.Key, erasure.Prefix(account, f.name)) {
			q.erasures.AddRow(row.Value)
		}
	}
	q.countPassedDeadlines()
	return q, nil
}
