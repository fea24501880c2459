package outbox

import (
	"context"
	"fmt"
	"slices"
	"time"
	"unique"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

const (
	pollEvery    = 100 * time.Millisecond
	inspectEvery = time.Second
	// maxBacklog limits the memory for entries to a few hundred megabytes.
	maxBacklog = 2_000_000
	// One statement reads pages until it has this much.
	readRows, readBytes = 4 * pageRows, 2 * pageBytes
	// lookupWait is how long new rows wait for the lookup of a new subject among them.
	lookupWait = 250 * time.Millisecond
	// sweepRows is the size of one step of a sweep.
	sweepRows = 5000
	// stopWait is how long a relay that stops waits for its cancelled pages.
	stopWait = time.Second
)

// A relay moves rows into queues while its session has the lock. One goroutine calls its methods and does all work in the
// database. It starts other goroutines for the requests to NATS, so that a slow queue delays only its own rows.
type relay struct {
	*service

	table   *table
	scanner *scanner
	backlog *backlog

	// lookUp and publish start goroutines, which send their results to routes and pages until cancel is called.
	lookUp  func([]subject) <-chan struct{}
	publish func(*page, []*row)
	cancel  context.CancelFunc
	routes  chan routes
	pages   chan *page
	// publishing counts the pages that have not returned.
	publishing int
	// refreshed is closed when the last periodic lookup has ended.
	refreshed <-chan struct{}

	// These rows have an outcome that is not yet in the table. The kept ones could not be deleted at the first try.
	stored, kept []int64
	rejected     []rejection

	sweptTo                              int64
	scanAt, sweepAt, refreshAt, deleteAt time.Time
	// behind means that the next step has work at once.
	behind bool
}

func (s *service) newRelay(ctx context.Context, t *table) *relay {
	ctx, cancel := context.WithCancel(ctx)
	r := &relay{
		service: s, table: t, scanner: newScanner(), backlog: newBacklog(), sweptTo: beforeAllRows,
		cancel: cancel, routes: make(chan routes), pages: make(chan *page),
	}
	r.lookUp = func(subjects []subject) <-chan struct{} { return s.queues.lookUp(ctx, subjects, r.routes) }
	r.publish = func(p *page, rows []*row) {
		r.publishing++
		go func() {
			if p.publishRows(ctx, s, rows); len(p.stored) > 0 {
				s.queues.noteReply()
			}
			select {
			case r.pages <- p:
			case <-ctx.Done():
				select {
				case r.pages <- p:
				case <-time.After(stopWait):
				}
			}
		}()
	}
	r.refreshed = r.lookUp(nil)
	return r
}

// runDueWork runs one step of the relay.
func (r *relay) runDueWork(ctx context.Context) error {
	r.behind = false
	r.refreshRoutes()
	// The next pages are published while the rows of the last ones are deleted.
	for _, work := range []func(context.Context) error{r.scanNewRows, r.dispatchPages, r.recordOutcomes, r.sweepTable} {
		if err := work(ctx); err != nil {
			return err
		}
	}
	return nil
}

// awaitWork returns when the next step is due, having taken the results of the goroutines.
func (r *relay) awaitWork(ctx context.Context) {
	pause := min(time.Until(r.scanAt), pollEvery)
	if r.behind || r.backlog.stale {
		pause = 0
	}
	select {
	case p := <-r.pages:
		r.finishPage(p)
	case found := <-r.routes:
		r.backlog.applyRoutes(found)
	case <-time.After(pause):
	case <-ctx.Done():
	}
	for {
		select {
		case p := <-r.pages:
			r.finishPage(p)
		case found := <-r.routes:
			r.backlog.applyRoutes(found)
		default:
			return
		}
	}
}

// stop cancels the pages, and deletes the rows that are stored.
func (r *relay) stop(ctx context.Context) error {
	r.cancel()
	for timeout := time.After(stopWait); r.publishing > 0; {
		select {
		case p := <-r.pages:
			r.finishPage(p)
		case <-timeout: // a write to NATS blocks
			r.publishing = 0
		}
	}
	r.deleteAt = time.Time{}
	return r.recordOutcomes(ctx)
}

// scanNewRows adds the new rows to the backlog.
func (r *relay) scanNewRows(ctx context.Context) error {
	began := time.Now()
	if began.Before(r.scanAt) {
		return nil
	}
	r.scanAt = began.Add(pollEvery)
	if len(r.backlog.known) >= maxBacklog {
		r.log.Warn(fmt.Sprintf("%d rows wait; later rows are not read until some of them are relayed", maxBacklog))
		return nil
	}
	if began.Sub(r.table.inspected) > inspectEvery {
		if err := r.table.refreshLayout(ctx); err != nil {
			return err
		}
	}
	entries, more, err := r.scanner.listNewRows(ctx, r.table)
	if err != nil {
		return err
	}
	r.monitor.noteTop(r.scanner.top)
	before := len(r.backlog.known)
	unknown := r.backlog.addEntries(entries)
	if more {
		r.scanAt = began
	} else if len(r.backlog.known) == before {
		r.scanAt = began.Add(r.scanner.idlePause())
	}
	if len(unknown) == 0 {
		return nil
	}
	// A subject may be new in a known queue, and its rows must not be overtaken there.
	for done, timeout := r.lookUp(unknown), time.After(lookupWait); ; {
		select {
		case found := <-r.routes:
			r.backlog.applyRoutes(found)
		case <-done:
			return nil
		case <-timeout:
			return nil
		}
	}
}

// sweepTable compares the next part of the table with the backlog. It finds the rows that scans miss: those that were
// corrected, changed or deleted, and those with a value of n that is out of sequence. It takes about 1% of a core of the
// database.
func (r *relay) sweepTable(ctx context.Context) error {
	if time.Now().Before(r.sweepAt) {
		return nil
	}
	entries, seen, err := r.table.listEntries(ctx, r.sweptTo, sweepRows)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !r.backlog.markSeen(e) && e.n <= r.scanner.floor {
			r.scanner, r.table.inspected = newScanner(), time.Time{} // the sequence may have been set back
		}
	}
	shortest := pollEvery
	if len(entries) == sweepRows {
		r.sweptTo = entries[sweepRows-1].n
	} else {
		r.sweptTo, shortest = beforeAllRows, time.Second
		r.backlog.forgetUnseen()
	}
	r.sweepAt = time.Now().Add(min(max(100*seen.took, shortest), 10*time.Second))
	return nil
}

// refreshRoutes looks for the queues that were missing, and for changes of the others.
func (r *relay) refreshRoutes() {
	select {
	case <-r.refreshed:
	default:
		return
	}
	if now := time.Now(); now.After(r.refreshAt) {
		subjects := r.backlog.dueSubjects(now)
		r.refreshed, r.refreshAt = r.lookUp(subjects), now.Add(retryAfter+time.Duration(len(subjects))*retryPerRow)
	}
}

// dispatchPages reads and starts the next page of each lane that has one.
func (r *relay) dispatchPages(ctx context.Context) error {
	var pages []*page
	var numbers []int64
	now, bytes := time.Now(), int64(0)
	for _, l := range r.backlog.lanes { // in random order, so that each gets its turn
		if r.backlog.stale || len(numbers) >= readRows || bytes >= readBytes {
			r.behind = true
			break
		}
		if entries, size := l.takePage(now); len(entries) > 0 {
			pages, bytes = append(pages, &page{lane: l, queue: l.queue, round: l.round, entries: entries}), bytes+size
			for _, e := range entries {
				numbers = append(numbers, e.n)
			}
		}
	}
	if len(pages) == 0 {
		return nil
	}
	rows, err := r.readRows(ctx, numbers)
	if err != nil || r.backlog.stale {
		return err
	}
	for _, p := range pages {
		p.entries = slices.DeleteFunc(p.entries, func(e entry) bool { return rows[e.n] == nil })
		contents := make([]*row, len(p.entries))
		for i, e := range p.entries {
			contents[i] = rows[e.n]
		}
		if err := r.holdWaiters(ctx, p, contents); err != nil {
			return err
		}
		r.publish(p, contents)
	}
	return nil
}

// readRows returns rows by number, and forgets those that no longer wait.
func (r *relay) readRows(ctx context.Context, numbers []int64) (map[int64]*row, error) {
	if err := r.table.refreshLayout(ctx); err != nil { // the rows may use a column that was just added
		return nil, err
	}
	rows, err := r.table.readRows(ctx, numbers, r.queues.maxPayload.Load())
	byNumber := make(map[int64]*row, len(rows))
	for i := range rows {
		byNumber[rows[i].N] = &rows[i]
		r.backlog.markSeen(entry{n: rows[i].N, subject: unique.Make(rows[i].Subject)})
	}
	for _, n := range numbers {
		if byNumber[n] == nil {
			delete(r.backlog.known, n)
		}
	}
	return byNumber, err
}

func (r *relay) finishPage(p *page) {
	r.publishing--
	p.lane.finishPage(p.waiting)
	r.stored, r.rejected = append(r.stored, p.stored...), append(r.rejected, p.rejected...)
	r.monitor.relayed.Add(uint64(len(p.stored)))
}

// recordOutcomes writes the outcomes of the finished pages to the table.
func (r *relay) recordOutcomes(ctx context.Context) error {
	if len(r.kept) > 0 && time.Now().After(r.deleteAt) {
		r.stored = append(r.stored, r.kept...)
		r.kept = nil
		r.deleteAt = time.Now().Add(retryAfter)
	}
	if len(r.stored) > 0 {
		kept, err := r.table.deleteRows(ctx, r.stored)
		if err != nil {
			return err
		}
		slices.Sort(kept)
		for _, n := range r.stored {
			if _, stays := slices.BinarySearch(kept, n); !stays { // a known row is not published again
				delete(r.backlog.known, n)
			}
		}
		r.stored, r.kept = nil, append(r.kept, kept...)
		if len(kept) > 0 {
			r.log.Warn("rows are relayed but not deleted, because another transaction locks them, or a trigger, rule or " +
				"row-level security policy keeps them; retrying")
		}
	}
	if len(r.rejected) == 0 {
		return nil
	}
	numbers, reasons := make([]int64, len(r.rejected)), make([]string, len(r.rejected))
	for i, row := range r.rejected {
		numbers[i], reasons[i] = row.n, natsclient.Printable(row.reason.Error())
		r.log.Line("Row %d is rejected, and stays in the table: %s", row.n, row.reason.Error())
		delete(r.backlog.known, row.n)
	}
	r.rejected = nil
	return r.table.rejectRows(ctx, numbers, reasons)
}
