package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs/stats"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// StreamName identifies a stream in a cluster.
type StreamName struct{ Account, Name string }

// Compare orders streams by account, then by name.
func (n StreamName) Compare(other StreamName) int {
	if n.Account != other.Account {
		return cmp.Compare(n.Account, other.Account)
	}
	return cmp.Compare(n.Name, other.Name)
}

// ReportQuery selects streams. Its zero value selects all.
type ReportQuery struct {
	// Account and Stream are exact names; an empty one matches any.
	Account, Stream string
	// After selects the streams that follow it in the order of StreamName.Compare.
	After StreamName
	// Limit, if positive, is the most streams of one group to report.
	Limit int
	// Totals asks for StreamReport.Totals in place of LastHour.
	Totals bool `json:"-"`
}

// GroupReport is the state of a group's streams on its leader.
type GroupReport struct {
	// Now is the cluster time of the report.
	Now     time.Time
	Cluster *jsapi.ClusterInfo
	// Streams are in the order of StreamName.Compare.
	Streams []StreamReport
	// Next is the ReportQuery.After of the next page, or zero if there is none.
	Next StreamName
}

// StreamReport is the state of a stream and its consumers. What it points to is shared and must not be changed.
type StreamReport struct {
	StreamName

	Group   uint32
	Config  *jsapi.StreamConfig
	Created time.Time
	State   jsapi.StreamState
	// Mirror and Sources are as in stream info.
	Mirror  *jsapi.StreamSourceInfo
	Sources []jsapi.StreamSourceInfo
	// Notes are nil if there are none.
	Notes *jsapi.StreamNotes
	// Consumers are sorted by name.
	Consumers []ConsumerReport
	// LastHour counts what happened in a job queue in about the last hour. Failed counts attempts, and Rejected publishes.
	LastHour struct{ Done, Failed, Dead, Rejected uint64 } `json:",omitzero"`
	// Totals are the counts of a job queue since its leader loaded it, by task. See ReportQuery.Totals.
	Totals *stats.Totals `json:"-"`
}

// Age returns the age of the oldest message, or 0 if there is none.
func (s *StreamReport) Age(now time.Time) time.Duration {
	if s.State.Msgs == 0 {
		return 0
	}
	return max(now.Sub(s.State.FirstTime), 0)
}

// ConsumerReport is a consumer's info without its cluster, priority groups and time stamp.
type ConsumerReport struct {
	jsapi.ConsumerInfo

	// Counting is true if NumPending is unknown, because a long count is still running.
	Counting bool
	// Due and Delayed are the parts of NumAckPending that no worker holds: messages that wait for redelivery after their
	// ack wait or a nak, and those that wait for the delay of a nak. Both are 0 in a job queue, where NumAckPending counts
	// only running jobs.
	Due, Delayed int
}

// Running returns the number of messages that workers hold.
func (c *ConsumerReport) Running() uint64 { return uint64(max(c.NumAckPending-c.Due-c.Delayed, 0)) }

// Waiting returns the number of messages that wait for a delivery, whether it is their first or not.
func (c *ConsumerReport) Waiting() uint64 { return c.NumPending + uint64(c.Due) }

// Report returns the state of the selected streams of a group that this node leads, or an error that wraps
// record.ErrNotLeader. It uses the engine in short steps and loads no stream.
func (mgr *Manager) Report(ctx context.Context, group uint32, q ReportQuery) (*GroupReport, error) {
	e := mgr.Engine(group)
	if e == nil {
		return nil, fmt.Errorf("group %d: %w", group, record.ErrNotLeader)
	}
	out := &GroupReport{Cluster: mgr.Rules.Cluster(group)}
	rows := mgr.selectRows(group, q)
	if q.Limit > 0 && len(rows) > q.Limit {
		rows = rows[:q.Limit]
		out.Next = nameOf(&rows[q.Limit-1])
	}
	c := newCollection(e, rows)
	c.totals = q.Totals
	streams, err := c.run(ctx)
	if err == nil && e.Term.Check() != nil {
		err = record.ErrNotLeader
	}
	if err != nil {
		return nil, fmt.Errorf("group %d: %w", group, err)
	}
	out.Now, out.Streams = e.Wall(), streams
	for i := range streams {
		streams[i].finish(out.Now)
	}
	return out, nil
}

// finish does the part of a report that needs no engine.
func (s *StreamReport) finish(now time.Time) {
	s.State.Consumers = len(s.Consumers)
	if len(s.Consumers) > 1 {
		slices.SortFunc(s.Consumers, func(a, b ConsumerReport) int { return cmp.Compare(a.Name, b.Name) })
	}
	for i := range s.Consumers {
		c := &s.Consumers[i]
		if until := c.Config.PauseUntil; until != nil && until.After(now) {
			c.Paused, c.PauseRemaining = true, until.Sub(now)
		}
	}
}

// StreamNames returns the selected streams of a group, in order, from this node's copy of the directory. It needs no
// leader and ignores q.Limit.
func (mgr *Manager) StreamNames(group uint32, q ReportQuery) []StreamName {
	rows := mgr.selectRows(group, q)
	names := make([]StreamName, len(rows))
	for i := range rows {
		names[i] = nameOf(&rows[i])
	}
	return names
}

func (mgr *Manager) selectRows(group uint32, q ReportQuery) []record.StreamRow {
	selected := func(r *record.StreamRow) bool {
		a := mgr.Accounts.Get(r.Account)
		return (r.Group == group || group == 0) && r.Phase == record.StreamLive && (q.Stream == "" || r.Name == q.Stream) &&
			a != nil && a.JetStream && nameOf(r).Compare(q.After) > 0
	}
	if q.Account != "" && q.Stream != "" {
		if row, _ := mgr.Dir.Row(q.Account, q.Stream); row.Account == q.Account && selected(&row) {
			return []record.StreamRow{row}
		}
		return nil
	}
	rows := mgr.Dir.Rows(q.Account, selected)
	slices.SortFunc(rows, func(a, b record.StreamRow) int { return nameOf(&a).Compare(nameOf(&b)) })
	return rows
}

func nameOf(r *record.StreamRow) StreamName { return StreamName{r.Account, r.Name} }

const (
	// reportStep is how long one step of a report uses the engine. An engine takes one step per turn.
	reportStep = 500 * time.Microsecond
	// reportPoll is the first pause before a report retries the streams and consumers that were not ready.
	reportPoll = 5 * time.Millisecond
	// reportCountWait is how long a report waits for the count of a consumer.
	reportCountWait = 500 * time.Millisecond
)

// reporter is an engine's state for reports.
type reporter struct {
	stepping chan struct{} // held by the report whose step is posted
	reading  chan struct{} // held by the task that reads stored streams

	readingStats chan struct{} // held by the task that serves JOB.STATS
}

func newReporter() reporter {
	return reporter{make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{}, 1)}
}

// storedReport caches the report of a stream that is not loaded. Such a stream cannot change, and a load discards the
// cache.
type storedReport struct {
	id        record.StreamID
	name      string
	report    atomic.Pointer[storedStream]
	requested atomic.Bool // a task is about to read it
}

// storedStream is a report without its consumers, whose counts depend on the time.
type storedStream struct {
	StreamReport

	consumers []consumer.Stored
}

func (s *storedStream) at(now int64) StreamReport {
	out := s.StreamReport
	for i := range s.consumers {
		out.Consumers = append(out.Consumers, consumerReport(&s.consumers[i].Info, s.consumers[i].Unheld(now)))
	}
	return out
}

func consumerReport(info *jsapi.ConsumerInfo, u deliver.Unheld) ConsumerReport {
	return ConsumerReport{ConsumerInfo: *info, Due: u.Due, Delayed: u.Delayed}
}

// collection gathers one report. During a step it belongs to the engine, and otherwise to the caller of run.
type collection struct {
	e       *Engine
	rows    []record.StreamRow
	streams []StreamReport // by index of rows; Config is nil for one that is gone

	todo, later []int // indexes of rows, for this pass and for the next
	probes      []probe
	counting    []probe
	unread      []*storedReport
	impatient   bool // counts are no longer waited for
	totals      bool // see ReportQuery.Totals
	failed      chan error
}

type probe struct {
	consumer.Probe

	index int
}

func newCollection(e *Engine, rows []record.StreamRow) *collection {
	c := &collection{
		e: e, rows: rows, streams: make([]StreamReport, len(rows)), todo: make([]int, len(rows)),
		failed: make(chan error, 1),
	}
	for i := range c.todo {
		c.todo[i] = i
	}
	return c
}

// run makes passes over the streams until each has been reported.
func (c *collection) run(ctx context.Context) ([]StreamReport, error) {
	for began, pause := time.Now(), reportPoll; ; pause = min(2*pause, 8*reportPoll) {
		for len(c.todo)+len(c.probes) > 0 {
			if err := c.awaitStep(ctx); err != nil {
				return nil, err
			}
		}
		if len(c.later)+len(c.counting) == 0 {
			return slices.DeleteFunc(c.streams, func(s StreamReport) bool { return s.Config == nil }), nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case err := <-c.failed:
			return nil, err
		case <-time.After(pause):
		}
		c.todo, c.later = c.later, nil
		c.probes, c.counting = c.counting, nil
		c.impatient = time.Since(began) > reportCountWait
	}
}

func (c *collection) awaitStep(ctx context.Context) error {
	e := c.e
	select {
	case e.reporter.stepping <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-e.ctx.Done():
		return record.ErrNotLeader
	}
	done := make(chan struct{})
	e.Post(func() {
		c.step()
		<-e.reporter.stepping
		close(done)
	})
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-e.ctx.Done():
		return record.ErrNotLeader
	}
}

func (c *collection) step() {
	now := c.e.Term.Now()
	for began := time.Now(); len(c.todo)+len(c.probes) > 0 && time.Since(began) < reportStep; {
		if len(c.probes) > 0 {
			c.readConsumer(&c.probes[0], now)
			c.probes = c.probes[1:]
			continue
		}
		c.readStream(c.todo[0], now)
		c.todo = c.todo[1:]
	}
	if unread := c.unread; len(unread) > 0 {
		c.unread = nil
		c.e.tasks.Go(func() { c.readStored(unread) })
	}
}

func (c *collection) readStream(i int, now int64) {
	st, out := c.e.streams[c.rows[i].ID], &c.streams[i]
	switch {
	case st == nil || st.Gone:
		return
	case st.quarantined != "":
		*out = st.quarantineReport()
		return
	case st.loaded:
		s := st.Plan()
		if s == nil {
			return
		}
		*out = StreamReport{Config: st.applied.Config, Created: st.Created, State: api.State(s.Applied(), 0)}
		if c.totals {
			out.Totals = st.queue.Totals()
		} else {
			out.LastHour = st.queue.Summary().LastHour()
		}
		for _, p := range st.consumers.Probes() {
			c.probes = append(c.probes, probe{p, i})
		}
	default:
		if st.report == nil {
			st.report = &storedReport{id: st.Row.ID, name: st.name}
		}
		stored := st.report.report.Load()
		if stored == nil && !st.report.requested.Swap(true) {
			c.unread = append(c.unread, st.report)
		}
		// The rows lack the counts of jobs, but every term begins by loading the job queues.
		if stored == nil || (len(stored.consumers) > 0 && stored.Config.IsJobQueue()) {
			c.later = append(c.later, i)
			return
		}
		*out = stored.at(now)
	}
	if out.Config != nil {
		out.Mirror, out.Sources = st.sources.Infos(out.Config)
	}
	out.StreamName, out.Group = nameOf(&c.rows[i]), c.e.group
	out.Notes = c.e.Quota.Annotate(st.ignored.notes(), out.Account, out.Config)
}

func (c *collection) readConsumer(p *probe, now int64) {
	if p.Gone() {
		return
	}
	info, counting := p.Read(now)
	if counting && !c.impatient {
		c.counting = append(c.counting, *p)
		return
	}
	out, report := &c.streams[p.index], consumerReport(&info, p.Unheld())
	report.Counting = counting
	out.Consumers = append(out.Consumers, report)
}

// readStored fills the caches of streams that are not loaded. It runs off the engine and outlives an impatient caller,
// so that the next report finds the results.
func (c *collection) readStored(caches []*storedReport) {
	e := c.e
	e.reporter.reading <- struct{}{}
	defer func() { <-e.reporter.reading }()
	for _, cache := range caches {
		if e.ctx.Err() != nil {
			return
		}
		report, err := e.readStoredStream(cache.id, cache.name)
		if err == nil {
			cache.report.Store(report)
			continue
		}
		cache.requested.Store(false)
		select {
		case c.failed <- err:
		default:
		}
	}
}

// readStoredStream reads a stream from its rows. The report of one that is gone has no Config.
func (e *Engine) readStoredStream(id record.StreamID, name string) (*storedStream, error) {
	stored, err := e.Store.Stream(id)
	if errors.Is(err, record.ErrNotFound) {
		return &storedStream{}, nil
	}
	if err != nil {
		return nil, err
	}
	d, err := plan.ParseStreamDescription(stored.Description)
	if err != nil {
		return nil, err
	}
	infos, err := consumer.StoredInfos(e.Store, id, stored.State, e.ctx.Done())
	for i := range infos {
		infos[i].Info.Stream = name
	}
	return &storedStream{StreamReport{Config: d.Config, Created: d.Created, State: api.State(stored.State, 0)}, infos}, err
}
