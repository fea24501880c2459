package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/engine/move"
	"github.com/holdfast-mq/holdfast/ingress/engine/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/ingress/stream/handover"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// departure is the pause of streams that are about to leave the group. It belongs to the engine's goroutine.
//
// First the streams are paused: their requests are parked and they start no work. Once nothing is in flight they are
// frozen: each is replaced by an unloaded stream that keeps its subscriptions, and the old one is marked Gone for any code
// that still refers to it. If the move is aborted, the replacement is loaded like a stream that has arrived.
type departure struct {
	transit *transit
	account *accounts.Account
	streams []*stream

	quiet  bool       // nothing was in flight at the end of the last turn
	frozen bool       // streams holds the replacements
	result chan error // receives when frozen is set

	parked      []event
	parkedBytes int
	// The open batches and pulls of the frozen streams.
	staged []handover.Publish
	pulls  pullwatch.OpenPulls
}

// Freeze implements move.Engine.
func (t *transit) Freeze(ctx context.Context, s *move.Streams) error {
	d := &departure{transit: t, result: make(chan error, 1), pulls: make(pullwatch.OpenPulls)}
	pause := func() error { return d.pause(s) } //nolint:contextcheck // streams run under the term's context
	if err := t.runOnEngine(ctx, pause); err != nil {
		return err
	}
	if err := t.await(ctx, d.result); err != nil {
		return fmt.Errorf("waiting for the operations in flight: %w", err)
	}
	return nil
}

func (d *departure) pause(s *move.Streams) error {
	e := d.transit.e
	if e.handoff != nil || e.draining {
		return errors.New("the group's leadership is being transferred")
	}
	e.syncDirectory()
	for _, id := range s.IDs() {
		switch st := e.streams[id]; {
		case st == nil || st.Gone || st.Row.Phase != record.StreamLive:
			return errors.New("a stream has been deleted, or the group's leader lacks its account")
		case st.quarantined != "":
			return errors.New(st.quarantined)
		case !e.loadStream(st) || st.hasOpenRequest():
			return fmt.Errorf("stream %q %w with a load, an update or a purge", st.name, move.ErrBusy)
		default:
			d.streams = append(d.streams, st)
			d.account = st.account
		}
	}
	if !d.transit.withheld { // otherwise a restore has marked the streams that will take these names
		d.transit.markMoving(s)
	}
	d.transit.departure = d
	for _, st := range d.streams {
		d.transit.moving[st.Row.ID] = true
		st.Paused = true
		e.mgr.leaving.Store(st.key(), e.group)
	}
	e.mgr.departures.Add(1)
	d.transit.hold.release() // the departure parks them
	d.expireParked()
	return nil
}

func (st *stream) key() directory.Key { return directory.Key{Account: st.account.Name, Name: st.name} }

// hasOpenRequest reports whether a stream has a request in progress that only this engine can answer.
func (st *stream) hasOpenRequest() bool {
	return st.busy || len(st.deleting) > 0 || st.Row.Request != nil || st.purges != api.Slots{}
}

// Leaving returns the group whose engine on this node parks the API requests of a stream, whatever the directory says.
func (mgr *Manager) Leaving(key directory.Key) (group uint32, found bool) {
	if mgr.departures.Load() > 0 {
		value, _ := mgr.leaving.Load(key)
		group, found = value.(uint32)
	}
	return group, found
}

// expireParked runs periodically during the departure, and thereby causes a turn. It moves the parked publishes that have
// timed out to limbo. They wait that long only if the outcome of the move's commit is unknown.
func (d *departure) expireParked() {
	e := d.transit.e
	if d.transit.departure != d {
		return
	}
	oldest := time.Now().Add(-time.Duration(e.Planner.Config().Timeout))
	d.parked = slices.DeleteFunc(d.parked, func(ev event) bool {
		expired := ev.kind == evPublish && ev.at.Before(oldest)
		if expired {
			d.parkedBytes -= ev.size()
			e.mgr.addToLimbo(&ev)
		}
		return expired
	})
	e.Later(checkEvery/5, d.expireParked)
}

// divert redirects an event of a paused or replaced stream, and reports whether that has disposed of it.
func (t *transit) divert(ev *event) bool {
	for ev.stream.replacement != nil {
		ev.stream = ev.stream.replacement
	}
	switch st := ev.stream; {
	case !st.Paused:
		return false
	case !st.Gone:
		t.departure.park(ev)
	case ev.kind == evPublish: // it has left
		t.e.mgr.addToLimbo(ev)
	case ev.kind == evAck:
		st.account.ForwardAck(ev.msg)
	default:
		st.endLatePull(ev.msg)
	}
	return true
}

func (d *departure) park(ev *event) {
	switch e := d.transit.e; {
	case d.parkedBytes+ev.size() <= e.cfg.QueueBytes:
		d.parked = append(d.parked, *ev)
		d.parkedBytes += ev.size()
	case ev.kind == evPublish && d.frozen: // the target may have stored it
		e.mgr.addToLimbo(ev)
	default:
		e.mgr.rejectOverloaded(e.Term, ev)
	}
}

// checkQuiet freezes the streams once nothing was in flight at the end of two consecutive turns. The second turn runs the
// functions that the first has posted. d may be nil.
func (d *departure) checkQuiet() {
	if d == nil || d.frozen {
		return
	}
	e, wasQuiet := d.transit.e, d.quiet
	d.quiet = !slices.ContainsFunc(d.streams, func(st *stream) bool {
		return st.hasOpenRequest() || !st.Settled() || !st.consumers.Settled() || e.gets.Serving(&st.Stream)
	})
	switch {
	case !d.quiet:
	case !wasQuiet:
		e.Post(d.saveStats)
	default:
		d.result <- d.freeze()
	}
}

func (d *departure) saveStats() {
	for _, st := range d.streams {
		st.queue.SaveStats()
	}
}

func (d *departure) freeze() error {
	d.frozen = true
	var err error
	for i, st := range d.streams {
		if st.applied.Import.Open() {
			err = fmt.Errorf("stream %q is being imported", st.name)
		}
		d.staged = st.batches.Export(d.staged)
		st.takePulls(d.pulls)
		d.streams[i] = st.replace()
	}
	return err
}

// replace ends a loaded stream without any effect on its rows or clients, and returns the paused stream in its place.
func (st *stream) replace() *stream {
	e := st.e
	st.Gone, st.Detached = true, true
	e.unloader.Remove(&st.usage)
	st.tasks.Stop()
	st.sources.Stop()
	st.queue.Detach()
	st.consumers.Detach()
	e.Planner.Detach(st.Row.ID)
	e.mgr.unserved.Delete(st)

	next := e.addStream(&st.Row, st.arrival)
	next.Paused, next.frozen = true, true
	next.ignored = st.ignored
	next.subs, st.subs = st.subs, nil
	st.replacement = next
	next.subscribed.Store(true)
	return next
}

// end stops the parking of requests.
func (d *departure) end() {
	d.transit.departure = nil
	d.transit.e.mgr.departures.Add(-1)
	d.releaseNames()
}

func (d *departure) releaseNames() {
	for _, st := range d.streams {
		d.transit.e.mgr.leaving.CompareAndDelete(st.key(), d.transit.e.group)
	}
}

// unpause lets the streams of an aborted move work again.
func (d *departure) unpause() {
	d.end()
	for _, st := range d.streams {
		if st.frozen {
			st.Paused, st.frozen = false, false
			d.transit.adopt(st)
			continue
		}
		st.Unpause()
		st.consumers.Resume()
		st.sources.Resume()
	}
}

// replay handles the requests of an aborted move, or those of streams that a restore has replaced. No other group has served
// the streams.
func (d *departure) replay() {
	e := d.transit.e
	for _, st := range d.streams {
		if next := e.byName[st.key()]; next != nil && next != st && slices.Equal(next.Row.Subjects, st.Row.Subjects) {
			st.replacement, st.Paused = next, true // so that its events pass through divert
		}
	}
	var events []event
	for i := range d.staged {
		p := &d.staged[i]
		switch st := e.byName[directory.Key{Account: p.Account, Name: p.Stream}]; {
		case st == nil:
		case p.FastBatch != nil:
			st.openBatches().Resume(p.FastBatch)
		default:
			events = append(events, event{kind: evPublish, stream: st, msg: messageOf(p), at: time.Now()})
		}
	}
	e.wakeMoved(d.pulls.Workers())
	e.handleEvents(append(events, d.parked...))
}

// stop ends the departure with the term. It returns the parked requests, and ends the open pulls. d may be nil.
func (d *departure) stop() []event {
	if d == nil {
		return nil
	}
	d.end()
	d.transit.e.endPulls(d.pulls.Workers())
	return d.parked
}

// Leave implements move.Engine.
func (t *transit) Leave(pass func(*move.Handover) error) {
	e, graceEnded := t.e, time.Now()
	var d *departure
	err := t.runOnEngine(e.ctx, func() error {
		d = t.departure
		d.releaseNames()
		for _, st := range d.streams {
			st.unsubscribe()
		}
		return nil
	})
	if err != nil {
		return
	}
	d.account.Flush() // afterwards, every message that the hub had sent is in the queue
	passed := make(chan error, 1)
	e.Post(func() {
		d.end()
		t.withheld = true // this node's directory may not show the move yet
		for _, st := range d.streams {
			e.dropStream(st)
		}
		e.tasks.Go(func() {
			d.passOn(pass, graceEnded)
			passed <- nil
		})
	})
	_ = t.await(e.ctx, passed) // passOn continues after the end of the term
}

// passOn gives the parked requests to the new owner, and answers those that it may not have taken.
func (d *departure) passOn(pass func(*move.Handover) error, graceEnded time.Time) {
	e, requests := d.transit.e, d.staged
	for _, ev := range d.parked {
		switch ev.kind {
		case evPublish:
			requests = append(requests, describeParked(&ev, graceEnded))
		case evAPI:
			requests = append(requests, describeCall(ev.call))
		case evAck:
			d.account.ForwardAck(ev.msg)
		default:
			q, _ := jsapi.ParseNextRequest(ev.msg.Data) // the new owner reports a bad request
			d.pulls.Add(d.account, ev.msg.Reply, &q)
		}
	}
	n, err := handover.Pass(0, requests, func(page []byte) error { return pass(&move.Handover{Page: page}) })
	if n < len(requests) {
		e.Log.Info("requests were not passed to the new owner of their stream; their outcome is unknown",
			zap.Int("requests", len(requests)-n), zap.Error(err))
		e.mgr.Scope.Go(func() { d.rejectUnknown(requests[n:]) })
	}
	for workers := range slices.Chunk(d.pulls.Workers(), pullwatch.PageSize) {
		if pass(&move.Handover{Workers: workers}) != nil {
			e.endPulls(workers)
		}
	}
}

// rejectUnknown replies "outcome unknown", after a delay that lets a reply of the new owner arrive first.
func (d *departure) rejectUnknown(requests []handover.Publish) {
	mgr := d.transit.e.mgr
	scope.Sleep(mgr.Scope.Ctx, unknownAfter)
	for i := range requests {
		p := &requests[i]
		if !p.Call {
			replyOutcomeUnknown(&unknownPublish{account: d.account, reply: p.Reply, stream: p.Stream})
		} else if c := mgr.parseCall(p); c != nil {
			c.API().Error(jsapi.WithText(jsapi.CodeClusterNotAvail,
				"the stream has moved and the request may or may not have been executed; check the result and retry"))
		}
	}
}

func (e *Engine) endPulls(workers []inboxes.Worker) {
	for _, w := range workers {
		e.mgr.Watcher.EndPulls(w.Inbox, w.Pull)
	}
}

func describeCall(c *request.Call) handover.Publish {
	return handover.Publish{
		Account: c.Account.Name, Stream: c.Req.Stream, Call: true,
		Subject: c.Msg.Subject, Reply: c.Msg.Reply, Header: c.Msg.Header, Data: c.Msg.Data,
	}
}
