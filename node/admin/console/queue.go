package console

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node/monitor"
)

// queueDetail is one stream with a page of its consumers.
type queueDetail struct {
	row
	paging
	Now      time.Time  `json:"now"`
	Subjects []string   `json:"subjects"`
	Leader   string     `json:"leader"`
	Store    store      `json:"store"`
	Letters  *store     `json:"letters,omitempty"` // the dead-letter stream
	Records  *store     `json:"records,omitempty"` // the history stream
	Page     []consumer `json:"page"`
	// TenantToken is the position of the tenant in the subjects of a job queue, or 0.
	TenantToken int `json:"tenant_token,omitempty"`
	// LastRejection is the latest of the publishes that Rejected counts.
	LastRejection *jsapi.JobRejection `json:"last_rejection,omitempty"`
	Quota         *jsapi.QuotaUsage   `json:"quota,omitempty"`
}

// store has the state and the permissions with which the page lists and removes the messages of a stream.
type store struct {
	Stream    string `json:"stream"`
	Messages  uint64 `json:"messages"`
	Bytes     uint64 `json:"bytes"`
	FirstSeq  uint64 `json:"first_seq,string"`
	LastSeq   uint64 `json:"last_seq,string"`
	MayDelete bool   `json:"may_delete"`
	MayPurge  bool   `json:"may_purge"`
}

func newStore(s *engine.StreamReport) store {
	return store{
		Stream: s.Name, Messages: s.State.Msgs, Bytes: s.State.Bytes, FirstSeq: s.State.FirstSeq, LastSeq: s.State.LastSeq,
		MayDelete: !s.Config.DenyDelete && !s.Config.Sealed, MayPurge: !s.Config.DenyPurge && !s.Config.Sealed,
	}
}

type consumer struct {
	counts
	Name    string   `json:"name"`
	Filters []string `json:"filters,omitempty"`
	// Counting is true while Waiting is not known yet.
	Counting    bool `json:"counting"`
	Redelivered int  `json:"redelivered"`
	Pulls       int  `json:"pulls"`
	NoWorker    bool `json:"no_worker"`
	// PausedFor is the rest of a pause, in seconds.
	PausedFor float64      `json:"paused_for"`
	Holds     *jsapi.Holds `json:"holds,omitempty"`
	// DeadWaitingFor says why dead jobs are still in the queue.
	DeadWaitingFor string `json:"dead_waiting_for,omitempty"`
}

func newConsumer(c *engine.ConsumerReport, now time.Time) consumer {
	out := consumer{
		counts: consumerCounts(c, now), Name: c.Name, Counting: c.Counting, Redelivered: c.NumRedelivered,
		Pulls: c.NumWaiting, PausedFor: c.PauseRemaining.Seconds(), NoWorker: c.NoWorker(), Holds: c.Holds,
	}
	if c.Config != nil {
		out.Filters = c.Config.Filters()
	}
	if c.Holdfast != nil {
		out.DeadWaitingFor = c.Holdfast.DeadWaitingFor
	}
	return out
}

func (a *api) getQueue(ctx context.Context, q url.Values) (any, error) {
	t, targetErr := targetOf(q)
	offset, offsetErr := parseNumber(q, "offset")
	if err := cmp.Or(targetErr, offsetErr); err != nil {
		return nil, err
	}
	report, err := a.reportOf(ctx, t)
	if err != nil {
		return nil, err
	}
	s := &report.Streams[0]
	d := queueDetail{
		Now: report.Now, Subjects: s.Config.Subjects, Leader: report.Group(s.Group).Leader, Store: newStore(s),
		Page: []consumer{},
	}
	if s.Config.IsJobQueue() {
		d.TenantToken = s.Config.JobQueue().TenantToken
	}
	letters, lettersErr := a.companionOf(ctx, s, jobclient.DeadLetters)
	records, recordsErr := a.companionOf(ctx, s, jobclient.History)
	if err := cmp.Or(lettersErr, recordsErr); err != nil {
		return nil, err
	}
	if records != nil {
		d.Records = new(newStore(records))
	}
	d.row = newRow(s, letters, report.Now)
	if letters != nil {
		d.Letters = new(newStore(letters))
	}
	if q.Get("history") != "" {
		d.History = a.history.of(t)
	}
	if s.Notes != nil {
		d.Quota = s.Notes.Quota
	}
	d.LastRejection = a.lastRejection(ctx, &d.row)
	page, paging := pageOf(s.Consumers, offset)
	d.paging = paging
	for i := range page {
		d.Page = append(d.Page, newConsumer(&page[i], report.Now))
	}
	return d, nil
}

// reportOf returns a report of exactly one stream.
func (a *api) reportOf(ctx context.Context, t target) (*monitor.Report, error) {
	report := a.backend.Report(ctx, engine.ReportQuery{Account: t.Account, Stream: t.Stream})
	if len(report.Streams) == 0 {
		return nil, cmp.Or(report.Err(), fail(http.StatusNotFound, "there is no queue or stream named %s", t.Stream))
	}
	return report, nil
}

// companionOf returns a queue's stream of a kind, or nil if it has none.
func (a *api) companionOf(
	ctx context.Context, queue *engine.StreamReport, kind jobclient.Companion,
) (*engine.StreamReport, error) {
	name := kind.StreamOf(queue.Config)
	if name == "" {
		return nil, nil
	}
	report := a.backend.Report(ctx, engine.ReportQuery{Account: queue.Account, Stream: name})
	if len(report.Streams) == 1 && kind.IsPaired(queue.Config, report.Streams[0].Config) {
		return &report.Streams[0], nil
	}
	return nil, report.Group(queue.Group).Err // the two share a group
}
