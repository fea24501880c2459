package console

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node/monitor"
)

const (
	// pageRows is the length of a page of queues or consumers.
	pageRows = 25
	// maxWarnings is the number of warnings at which a row takes those of no further consumer.
	maxWarnings = 10
)

// counts describe a queue, or the sum of several.
type counts struct {
	Messages uint64 `json:"messages"`
	Bytes    uint64 `json:"bytes"`
	// Jobs counts the messages of a job queue without its schedules. It is 0 for other streams.
	Jobs uint64 `json:"jobs"`
	// Age is that of the oldest message, and ReadyAge how long the oldest ready job has waited, in seconds.
	Age      float64 `json:"age"`
	ReadyAge float64 `json:"ready_age"`
	// Waiting counts ready and blocked messages. Dead counts dead letters, and dead jobs that are still in the queue.
	Waiting uint64 `json:"waiting"`
	Blocked uint64 `json:"blocked"`
	Delayed uint64 `json:"delayed"`
	Running uint64 `json:"running"`
	Dead    uint64 `json:"dead"`
	// Dependent counts the jobs that wait for batches.
	Dependent uint64 `json:"dependent"`
	// Published and Delivered are counters, from which the page derives rates.
	Published uint64 `json:"published"`
	Delivered uint64 `json:"delivered"`
}

func (c *counts) add(o *counts) {
	*c = counts{
		Messages: c.Messages + o.Messages, Bytes: c.Bytes + o.Bytes, Age: max(c.Age, o.Age),
		ReadyAge: max(c.ReadyAge, o.ReadyAge), Blocked: c.Blocked + o.Blocked, Dependent: c.Dependent + o.Dependent,
		Waiting: c.Waiting + o.Waiting, Delayed: c.Delayed + o.Delayed, Running: c.Running + o.Running,
		Dead: c.Dead + o.Dead, Published: c.Published + o.Published, Delivered: c.Delivered + o.Delivered,
		Jobs: c.Jobs + o.Jobs,
	}
}

// row is a stream in the list.
type row struct {
	target
	counts
	Kind      string `json:"kind"`
	Consumers int    `json:"consumers"`
	Paused    int    `json:"paused"` // of the consumers
	// PausedTenants is the highest number of paused tenants that have jobs in one consumer.
	PausedTenants int `json:"paused_tenants,omitempty"`
	// Limited is set if jobs wait for a limit.
	Limited bool `json:"limited,omitempty"`
	// Held is set if a consumer has a hold.
	Held bool `json:"held,omitempty"`
	// NoWorker is set if a consumer has ready jobs and no worker.
	NoWorker bool `json:"no_worker"`
	// Done, Failed and Rejected count the jobs, attempts and publishes of about the last hour.
	Done     uint64 `json:"done"`
	Failed   uint64 `json:"failed"`
	Rejected uint64 `json:"rejected"`
	// Warnings are those of the stream, and the first ones of its consumers.
	Warnings []string `json:"warnings,omitempty"`
	History  []sample `json:"history,omitempty"`
}

// paging locates a page in a list.
type paging struct {
	Offset int `json:"offset"`
	Limit  int `json:"limit"`
	Total  int `json:"total"`
}

// pageOf returns the page at offset, or the last one if the list has shrunk.
func pageOf[T any](all []T, offset uint64) ([]T, paging) {
	last := max(len(all)-1, 0) / pageRows * pageRows
	p := paging{Offset: int(min(offset, uint64(last))), Limit: pageRows, Total: len(all)}
	return all[p.Offset:min(p.Offset+pageRows, len(all))], p
}

type queueList struct {
	paging
	Now    time.Time `json:"now"`
	Queues []row     `json:"queues"`
	// Sum and History cover all pages.
	Sum     counts   `json:"sum"`
	History []sample `json:"history,omitempty"`
	// JobQueues counts the job queues of all pages. JobSum and JobHistory cover only those.
	JobQueues  int      `json:"job_queues"`
	JobSum     counts   `json:"job_sum"`
	JobHistory []sample `json:"job_history,omitempty"`
	// Missing counts the streams whose leader did not report, and Problem says why.
	Missing int    `json:"missing"`
	Problem string `json:"problem,omitempty"`
}

func (a *api) listQueues(ctx context.Context, q url.Values) (any, error) {
	offset, offsetErr := parseNumber(q, "offset")
	order, orderErr := parseOrdering(q.Get("sort"))
	if err := cmp.Or(offsetErr, orderErr); err != nil {
		return nil, err
	}
	report := a.backend.Report(ctx, engine.ReportQuery{})
	list := queueList{Now: report.Now, Missing: countMissing(report)}
	if err := report.Err(); err != nil {
		list.Problem = err.Error()
	}
	rows := matchingRows(report.Streams, strings.ToLower(strings.TrimSpace(q.Get("search"))), report.Now)
	var jobQueues []row
	for i := range rows {
		list.Sum.add(&rows[i].counts)
		if rows[i].Kind == jobQueueKind {
			list.JobSum.add(&rows[i].counts)
			jobQueues = append(jobQueues, rows[i])
		}
	}
	list.JobQueues = len(jobQueues)
	slices.SortFunc(rows, func(a, b row) int {
		if c := order(&a, &b); c != 0 {
			return c
		}
		return cmp.Or(strings.Compare(a.Stream, b.Stream), strings.Compare(a.Account, b.Account))
	})
	list.Queues, list.paging = pageOf(rows, offset)
	if q.Get("history") != "" {
		list.History = a.history.sum(rows)
		list.JobHistory = a.history.sum(jobQueues)
		for i := range list.Queues {
			list.Queues[i].History = a.history.of(list.Queues[i].target)
		}
	}
	return list, nil
}

// countMissing counts the streams whose leader did not report.
func countMissing(report *monitor.Report) (streams int) {
	for i := range report.Groups {
		streams += len(report.Groups[i].Missing)
	}
	return streams
}

// parseOrdering returns a comparison that puts the largest first. Ties go by name.
func parseOrdering(name string) (func(a, b *row) int, error) {
	switch name {
	case "", "name":
		return func(_, _ *row) int { return 0 }, nil
	case "jobs":
		return func(a, b *row) int { return cmp.Compare(b.Jobs, a.Jobs) }, nil
	case "depth":
		return func(a, b *row) int { return cmp.Compare(b.Messages, a.Messages) }, nil
	case "age":
		return func(a, b *row) int { return cmp.Compare(b.Age, a.Age) }, nil
	case "ready_age":
		return func(a, b *row) int { return cmp.Compare(b.ReadyAge, a.ReadyAge) }, nil
	case "dead":
		return func(a, b *row) int { return cmp.Compare(b.Dead, a.Dead) }, nil
	case "failed":
		return func(a, b *row) int { return cmp.Compare(b.Failed, a.Failed) }, nil
	}
	return nil, fail(http.StatusBadRequest,
		"cannot sort by %.32q; give name, jobs, depth, age, ready_age, dead or failed", name)
}

// matchingRows lists the streams whose name, account or subjects contain search. Dead-letter and history streams
// are part of their queue's row.
func matchingRows(streams []engine.StreamReport, search string, now time.Time) []row {
	byName := make(map[target]*engine.StreamReport, len(streams))
	for i := range streams {
		byName[target{streams[i].Account, streams[i].Name}] = &streams[i]
	}
	contains := func(s string) bool { return strings.Contains(strings.ToLower(s), search) }
	rows := []row{}
	for i := range streams {
		s := &streams[i]
		owned := func(kind jobclient.Companion) bool {
			queue := byName[target{s.Account, kind.QueueOf(s.Config)}]
			return queue != nil && kind.IsPaired(queue.Config, s.Config)
		}
		if owned(jobclient.DeadLetters) || owned(jobclient.History) {
			continue
		}
		accountMatches := s.Account != globalAccount && contains(s.Account)
		if search == "" || contains(s.Name) || accountMatches ||
			slices.ContainsFunc(s.Config.Subjects, contains) {
			rows = append(rows, newRow(s, byName[target{s.Account, jobclient.DeadLetters.StreamOf(s.Config)}], now))
		}
	}
	return rows
}

// globalAccount is the account of a server without accounts. The page does not show it.
const globalAccount = "$G"

func newRow(s, letters *engine.StreamReport, now time.Time) row {
	r := row{target: target{s.Account, s.Name}, Kind: kindOf(s.Config), Consumers: len(s.Consumers)}
	r.counts = counts{Messages: s.State.Msgs, Bytes: s.State.Bytes, Age: s.Age(now).Seconds(), Published: s.State.LastSeq}
	r.Done, r.Failed, r.Rejected = s.LastHour.Done, s.LastHour.Failed, s.LastHour.Rejected
	if s.Notes != nil {
		r.Warnings = slices.Clone(s.Notes.Warnings)
	}
	if letters != nil && jobclient.DeadLetters.IsPaired(s.Config, letters.Config) {
		r.Dead = letters.State.Msgs
	}
	for i := range s.Consumers {
		c := &s.Consumers[i]
		r.add(new(consumerCounts(c, now)))
		r.NoWorker = r.NoWorker || c.NoWorker()
		r.Held = r.Held || c.Holds != nil
		r.PausedTenants = max(r.PausedTenants, c.PausedTenants)
		for _, load := range c.Limits {
			r.Limited = r.Limited || load.Waiting > 0
		}
		if c.Paused {
			r.Paused++
		}
		if c.Holdfast != nil && len(r.Warnings) < maxWarnings {
			for _, warning := range c.Holdfast.Warnings {
				r.Warnings = append(r.Warnings, "Consumer "+c.Name+": "+warning)
			}
		}
	}
	if r.Kind == jobQueueKind {
		r.Jobs = countJobs(s)
	}
	return r
}

// countJobs returns the number of jobs in a job queue. Consumers do not count schedules. If they may not cover all jobs,
// it returns the number of messages, so that it never hides a job.
func countJobs(s *engine.StreamReport) uint64 {
	var jobs uint64
	coversAll := false
	for i := range s.Consumers {
		c := &s.Consumers[i]
		n := c.Holdfast
		if n == nil || c.Counting {
			return s.State.Msgs
		}
		jobs += n.Ready + n.Blocked + n.Waiting + n.Delayed + n.Running + n.Dead
		selectsEverything := c.Config != nil && selectsAll(c.Config.Filters(), s.Config.Subjects)
		coversAll = coversAll || selectsEverything
	}
	if !coversAll {
		return s.State.Msgs
	}
	return min(jobs, s.State.Msgs) // a removed job counts as running until its lease ends
}

// selectsAll reports whether a consumer has no filters, or has each subject of its stream as a filter.
func selectsAll(filters, subjects []string) bool {
	return len(filters) == 0 || !slices.ContainsFunc(subjects, func(s string) bool { return !slices.Contains(filters, s) })
}

func consumerCounts(c *engine.ConsumerReport, now time.Time) counts {
	n := counts{Waiting: c.Waiting(), Running: c.Running(), Delayed: uint64(c.Delayed), Delivered: c.Delivered.Consumer}
	if c.Holdfast != nil {
		n.Delayed, n.Dead, n.Dependent = c.Holdfast.Delayed, c.Holdfast.Dead, c.Holdfast.Waiting
		n.Blocked, n.ReadyAge = c.Holdfast.Blocked, monitor.ReadyAge(c, now).Seconds()
	}
	return n
}

const jobQueueKind = "job queue"

func kindOf(cfg *jsapi.StreamConfig) string {
	switch {
	case cfg.IsJobQueue():
		return jobQueueKind
	case cfg.DeadLetterFor() != "":
		return "dead letters"
	case cfg.HistoryFor() != "":
		return "job history"
	case cfg.Retention == jsapi.WorkQueuePolicy:
		return "work queue"
	case strings.HasPrefix(cfg.Name, "KV_"):
		return "key-value"
	case strings.HasPrefix(cfg.Name, "OBJ_"):
		return "object store"
	}
	return "stream"
}
