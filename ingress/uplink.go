package ingress

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/internal/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/internal/scope"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// rejectOversized rejects a publish that could never be delivered over the account's uplink.
func (st *stream) rejectOversized(m *ports.Msg) bool {
	size, limit := len(m.Header)+len(m.Data), st.acct.Link.MaxPayload()
	if size <= limit {
		return false
	}
	st.acct.Send(m.Reply, nil, jsapi.AppendPubError(nil, st.name, jsapi.WithText(jsapi.CodeStreamMessageExceedsMaximum,
		fmt.Sprintf("message size exceeds maximum allowed: %d bytes, but the uplink carries at most %d; "+
			"see --nats-max-payload", size, limit))))
	return true
}

// Reattached is called when an account has a new uplink, which was dialed at the given time. Pulls, deliveries and acks
// were lost with the old one, but workers on other servers noticed nothing, so each group that this node leads wakes them.
func (s *Server) Reattached(account string, dialed time.Time) {
	if s.cfg.CollectWorkers == nil {
		return
	}
	for group := range s.cfg.Groups {
		if e := s.engine(group + 1); e != nil {
			e.Post(func() { e.reattach(account, dialed) })
		}
	}
}

func (e *engine) reattach(account string, dialed time.Time) {
	s := e.srv
	for _, st := range e.streams {
		if st.acct.Name == account {
			st.consumers.ExtendWindowsAfterOutage()
		}
	}
	e.woken.Store(false)
	e.tasks.Go(func() { e.woken.Store(scope.Sleep(e.ctx, collectFor)) })
	e.tasks.Go(func() {
		select {
		case <-e.serving:
		case <-e.ctx.Done():
			return
		}
		s.watcher.Registry(e.group).LoseShared(account, dialed)
		ctx, cancel := context.WithTimeout(e.ctx, wakeFor)
		defer cancel()
		woken := make(wokenInboxes)
		s.cfg.CollectWorkers(ctx, e.group, func(page []byte) {
			workers, _ := pullwatch.DecodeWorkers(page) // every attached node reports the same ones
			workers = slices.DeleteFunc(workers, func(w inboxes.Worker) bool {
				return w.Inbox.Account != account || !w.Pull.Shared
			})
			e.Post(func() { e.wake(workers, woken, time.Now()) })
		})
	})
}
