package ingress

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/deliver"
	"github.com/holdfast-mq/holdfast/ingress/internal/consumer"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// reportStep is how long one step of a report uses the engine. An engine takes one step per turn.
	reportStep = 500 * time.Microsecond
	// reportPoll is the pause before a report looks again at what was not ready.
	reportPoll = 5 * time.Millisecond
	// reportCountWait is how long a report waits for the count of a consumer.
	reportCountWait = 500 * time.Millisecond
)

// reporter is an engine's state for reports.
type reporter struct {
	stepping chan struct{} // held by the report whose step is posted
	reading  chan struct{} // held by the task that reads stored streams
}

func newReporter() reporter { return reporter{make(chan struct{}, 1), make(chan struct{}, 1)} }

// storedReport caches the report of a stream that is not loaded. Such a stream cannot change, and a load discards
// the cache.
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
	e       *engine
	rows    []record.StreamRow
	streams []StreamReport // by index of rows; Config is nil for one that is gone

	todo, later []int // indexes of rows, for this pass and for the next
	probes      []probe
	counting    []probe
	unread      []*storedReport
	impatient   bool // counts are no longer waited for
	failed      chan error
}

type probe struct {
	consumer.Probe

	index int
}

func newCollection(e *engine, rows []record.StreamRow) *collection {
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
		c.todo, c.later, c.probes, c.counting = c.later, nil, c.counting, nil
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
	case st.loaded:
		s := st.Plan()
		if s == nil {
			return
		}
		*out = StreamReport{Config: st.shown.Config, Created: st.Created, State: api.State(s.Applied(), 0)}
		for _, p := range st.consumers.Probes() {
			c.probes = append(c.probes, probe{p, i})
		}
	default:
		if st.idle == nil {
			st.idle = &storedReport{id: st.Row.ID, name: st.name}
		}
		stored := st.idle.report.Load()
		if stored == nil && !st.idle.requested.Swap(true) {
			c.unread = append(c.unread, st.idle)
		}
		// The rows lack the counts of jobs, but every term begins by loading the job queues.
		if stored == nil || len(stored.consumers) > 0 && stored.Config.IsJobQueue() {
			c.later = append(c.later, i)
			return
		}
		*out = stored.at(now)
	}
	out.StreamName, out.Group, out.Notes = nameOf(&c.rows[i]), c.e.group, st.ignored.notes()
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
		report, err := e.storedReport(cache.id, cache.name)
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

// storedReport reads a stream from its rows. The report of one that is gone has no Config.
func (e *engine) storedReport(id record.StreamID, name string) (*storedStream, error) {
	b, state, err := e.Store.Stream(id)
	if errors.Is(err, record.ErrNotFound) {
		return &storedStream{}, nil
	}
	if err != nil {
		return nil, err
	}
	d, err := plan.ParseStreamDescription(b)
	if err != nil {
		return nil, err
	}
	infos, err := consumer.StoredInfos(e.Store, id, state, e.ctx.Done())
	for i := range infos {
		infos[i].Info.Stream = name
	}
	return &storedStream{StreamReport{Config: d.Config, Created: d.Created, State: api.State(state, 0)}, infos}, err
}
