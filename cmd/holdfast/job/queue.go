package job

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const connectionName = "holdfast job"

// queue is the job queue that a command is about.
type queue struct {
	*natsclient.Client
	name string
	info *jsapi.StreamInfo
	pin  jobclient.QueuePin
	// clockOffset is how far the server's clock is ahead of this host's.
	clockOffset time.Duration
	// scanLimit bounds each scan, or is -1. cutScans describes those that reached it.
	scanLimit int
	cutScans  []string
	// sampling is set while each scan reads only a sample.
	sampling bool
	// brief makes the search for an ID take samples in place of scans, if the server's index of Holdfast-Id is complete.
	brief bool
	// previews makes a scan of the history read only the start of a large result.
	previews bool
	// exact makes an ID ambiguous even if only one of its jobs is stored, or all have ended.
	exact bool
	// showsRecords makes a sequence name a cancelled job itself, even if an undo or a redrive has resumed it.
	showsRecords bool
	// numericIDs is nil until readNumericIDs has run.
	numericIDs map[string][]namesake
}

// visitor is called for each job of a scan, until it returns false.
type visitor func(*jsapi.JobInfo) bool

// run connects to a queue and calls command.
func (q *queue) run(p *natsclient.Process, flags *natsclient.ClientFlags, command func(context.Context) error) error {
	return p.Run(connectionName, flags, func(ctx context.Context, c *natsclient.Client) error {
		if err := q.open(ctx, c); err != nil {
			return err
		}
		return command(ctx)
	})
}

// open reads the queue's info.
func (q *queue) open(ctx context.Context, c *natsclient.Client) (err error) {
	q.Client = c
	q.info, err = c.Queue(ctx, q.name)
	if err == nil {
		q.clockOffset = time.Until(q.info.TimeStamp)
	}
	return err
}

// now returns the server's time.
func (q *queue) now() time.Time { return time.Now().Add(q.clockOffset) }

// request sends a JOB request that returns one job.
func (q *queue) request(ctx context.Context, verb jsapi.Verb, body any) (*jsapi.JobInfo, error) {
	return q.Jobs.RequestJob(ctx, verb, q.name, body)
}

// A sample has at most sampleJobs messages, and about sampleBytes.
const (
	sampleJobs  = 1024
	sampleBytes = 8 << 20
)

// bounded ends a scan of a stream at the limit, and records the truncation. what describes the part that was read.
func (q *queue) bounded(stream *jsapi.StreamInfo, what string, visit visitor) visitor {
	read, limit := 0, q.scanLimit
	if average := stream.State.Bytes/max(stream.State.Msgs, 1) + 1; q.sampling {
		limit = int(min(sampleJobs, sampleBytes/average+1))
	}
	return func(job *jsapi.JobInfo) bool {
		if read == limit {
			q.cutScans = append(q.cutScans, fmt.Sprintf(what, read))
			return false
		}
		read++
		return visit(job)
	}
}

// cutNotice returns a sentence about the scans that reached the limit, or "".
func (q *queue) cutNotice() string {
	if len(q.cutScans) == 0 {
		return ""
	}
	return "Only " + strings.Join(q.cutScans, " and ") + " were read; raise --scan to read more."
}

// scanStored visits the stored jobs by sequence.
func (q *queue) scanStored(ctx context.Context, req jsapi.JobListRequest, visit visitor) error {
	return q.Jobs.ScanJobs(ctx, q.name, req, q.bounded(q.info, "the first %d stored jobs", visit))
}

// scanLetters visits the dead letters of a scan, newest first. It reports whether the queue has a dead-letter stream.
func (q *queue) scanLetters(ctx context.Context, scan jobclient.Scan, visit visitor) (exists bool, err error) {
	letters, err := q.Companion(ctx, &q.info.Config, jobclient.DeadLetters)
	if letters == nil {
		return false, err
	}
	visit = q.bounded(letters, "the newest %d dead letters", visit)
	scan.Stream, scan.NewestFirst = letters, true
	return true, q.Jobs.Previews().ScanStream(ctx, scan,
		func(m *jsapi.StoredMsg) bool { return visit(jobclient.DecodeDeadLetter(&q.info.Config, m)) })
}

// scanHistory visits the records of a scan, newest first. It reports whether the queue has a history.
func (q *queue) scanHistory(ctx context.Context, scan jobclient.Scan, visit visitor) (exists bool, err error) {
	history, err := q.Companion(ctx, &q.info.Config, jobclient.History)
	if history == nil {
		return false, err
	}
	visit = q.bounded(history, "the newest %d records", visit)
	var invalid error
	scan.Stream, scan.NewestFirst = history, true
	reader := q.Jobs
	if q.previews {
		reader = reader.RecordPreviews()
	}
	err = reader.ScanStream(ctx, scan, func(m *jsapi.StoredMsg) bool {
		var job *jsapi.JobInfo
		job, invalid = q.decodeRecord(ctx, history.Config.Name, m)
		return invalid == nil && (job == nil || (!q.predates(job) && visit(job)))
	})
	return true, cmp.Or(err, invalid)
}

// decodeRecord returns the job in a record. If a preview is not enough, it reads all of it, and returns nil if that is gone.
func (q *queue) decodeRecord(ctx context.Context, history string, m *jsapi.StoredMsg) (job *jsapi.JobInfo, err error) {
	if jobclient.PayloadSize(m) > len(m.Data) {
		if job := jobclient.DecodeRecordPreview(m); job != nil {
			return job, nil
		}
		m, err = q.Jobs.GetMessage(ctx, history, m.Sequence)
		if m == nil {
			return nil, err
		}
	}
	job = new(jsapi.JobInfo)
	if err := json.Unmarshal(m.Data, job); err != nil {
		return nil, fmt.Errorf("message %d of %s is not a record: %w", m.Sequence, history, err)
	}
	return job, nil
}

// predates reports whether a job ended in an earlier queue of the same name, whose sequences this one reuses.
func (q *queue) predates(job *jsapi.JobInfo) bool {
	const clockSkew = time.Second
	return job.Ended.Before(q.info.Created.Add(-clockSkew))
}

// noHistory explains why a queue has no records, and how to get them.
func (q *queue) noHistory() string {
	return fmt.Sprintf("%s keeps no history; add one with: %s", q.name,
		q.CommandLine("holdfast", "queue", "edit", q.name, "--history"))
}
