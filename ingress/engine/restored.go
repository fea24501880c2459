package engine

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// companionPoll is the pause between two checks whether the history and the dead letters of a queue have loaded.
	companionPoll = 10 * time.Millisecond
	// markTimeout bounds the write of an erasure's marks.
	markTimeout = 4 * time.Second
)

// catchUp lets a restored queue catch up, and then continues its load.
func (e *Engine) catchUp(st *stream) {
	resume := func() { e.Post(func() { e.loader.next = append(e.loader.next, st) }) }
	e.syncDirectory()
	switch {
	case st.Gone:
		resume()
	case e.loadCompanion(st, st.Config().History()) && e.loadCompanion(st, st.queue.DeadLetters().TargetName()):
		st.queue.CatchUp(erasure.Read(e.mgr.Meta, st.Row.Account, st.name), resume)
	default:
		e.Later(companionPoll, func() { e.catchUp(st) })
	}
}

// loadCompanion reports whether the history or the dead-letter stream of a queue is loaded, or never will be.
func (e *Engine) loadCompanion(queue *stream, name string) bool {
	if other := e.findSibling(&queue.Stream, name); other != nil {
		return e.loadStream(other) || other.quarantined != ""
	}
	row, _ := e.mgr.Dir.Row(queue.Row.Account, name)
	return row.Phase != record.StreamLive || row.Group != e.group
}

// markErased implements jobqueue.Config.MarkErased.
func (e *Engine) markErased(queue *leader.Stream, keys []erasure.Key, ac *api.Call, then func()) {
	marks := make(erasure.Marks)
	for _, key := range keys {
		marks[key] = queue.Plan().NextTime()
	}
	account, name := queue.Row.Account, queue.Row.Name
	var release func() // it is set before the engine can run the posted function
	started := e.runCallInBackground(ac, func() {
		ctx, cancel := context.WithTimeout(e.ctx, markTimeout)
		defer cancel()
		err := erasure.Store(ctx, e.mgr.Meta, account, name, marks)
		if err != nil {
			ac.Error(jsapi.WithText(jsapi.CodeClusterNotAvail,
				fmt.Sprintf("nothing was erased, because the metadata group is unavailable (%v); repeat the request", err)))
		}
		e.Post(func() {
			release()
			if err == nil {
				then()
			}
		})
	})
	if started {
		release = queue.Retain()
	}
}
