package ingress

import (
	"container/list"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// unloadAfter is how long a stream must have been unused before it is unloaded, and the pause between two searches.
	unloadAfter = time.Second
	// unloadEveryLoads is how many loads bring the next search for idle streams forward.
	unloadEveryLoads = 256
)

// unloader keeps the number of loaded streams near Config.MaxLoadedStreams. An unloaded stream is in the state that a
// new term begins with, except that it keeps its timers.
type unloader struct {
	loaded list.List // of *stream, in the order in which they are looked at
	loads  int       // since the last search
	// When the next search is due, and when the turn began; see leader.Group.Arrived.
	next, turn int64
}

// track is called when a stream has loaded.
func (e *engine) track(st *stream) {
	if u := &e.unloader; e.srv.cfg.MaxLoadedStreams > 0 {
		st.tracked, st.usedAt = u.loaded.PushBack(st), u.turn
		u.loads++
	}
}

// untrack is called when a stream is unloaded or gone.
func (e *engine) untrack(st *stream) {
	if st.tracked != nil {
		e.unloader.loaded.Remove(st.tracked)
		st.tracked = nil
	}
}

func (e *engine) tooManyLoaded() bool { return e.unloader.loaded.Len() > e.srv.cfg.MaxLoadedStreams }

func (e *engine) untilUnload() time.Duration {
	return time.Duration(max(e.unloader.next-e.Arrived(time.Now()), 0))
}

// unloadIdle searches for idle streams for one slice of time, if too many are loaded.
func (e *engine) unloadIdle() {
	u := &e.unloader
	if !e.tooManyLoaded() || u.loads < unloadEveryLoads && u.turn < u.next {
		return
	}
	e.BeginSlice()
	before, usedBefore := u.loaded.Len(), u.turn-int64(unloadAfter)
	u.loads, u.next = 0, u.turn+int64(unloadAfter)
	for left := before; left > 0 && e.tooManyLoaded(); left-- {
		if st, _ := u.loaded.Front().Value.(*stream); st.usedAt <= usedBefore && st.quiesce() {
			st.unload()
		} else {
			u.loaded.MoveToBack(st.tracked)
		}
		if e.Overtime() {
			if u.loaded.Len() < before {
				u.next = u.turn
			}
			return
		}
	}
}

// quiesce reports whether the store holds all that is known of the stream, and nothing is working on it. It may start a
// write after which that is so.
func (st *stream) quiesce() bool {
	changing := st.Gone || st.busy || len(st.deleting) > 0 || st.Row.Phase != record.StreamLive || st.Row.Request != nil
	// Dead jobs are moved and redriven between two loaded streams. The parts of an import exist only in memory.
	pinned := st.Config().IsJobQueue() || st.Config().DeadLetterFor() != "" || st.Target.Import.Open()
	return !changing && !pinned && st.Settled() && !st.e.gets.Serving(&st.Stream) && st.tasks.Idle() &&
		st.consumers.Quiesce()
}

func (st *stream) unload() {
	st.e.untrack(st)
	st.consumers.Unload()
	st.consumers = st.e.noConsumers
	st.tasks.Unload()
	st.e.Planner.Forget(st.Row.ID)
	st.loaded, st.deferred, st.shown, st.Target, st.dead = false, false, nil, nil, nil
	st.e.srv.counts.unloads.Add(1)
}
