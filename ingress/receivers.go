package ingress

import (
	"bytes"
	"encoding/gob"
	"slices"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/consumer"
	"github.com/holdfast-mq/holdfast/ingress/internal/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/internal/pullwatch"
)

// askReceived implements consumer.Config.AskReceived.
func (e *engine) askReceived(ended []consumer.EndedSubscription, done func(received map[int]uint64)) {
	s := e.srv
	var queries []pullwatch.ReceivedQuery
	for i, sub := range ended {
		// The other node knows the subscription of the last pull. Without a new pull, a later one is not the same.
		in := inboxes.Inbox{Account: sub.Account, Subject: sub.Inbox}
		if pulled, _ := s.watcher.Registry(e.group).Tracked(in); pulled == sub.Subscription {
			server, _ := s.cfg.Receivers.Server(sub.Subscription)
			queries = append(queries, pullwatch.ReceivedQuery{ID: i, Inbox: in, Server: server})
		}
	}
	for some := range slices.Chunk(queries, pullwatch.PageSize) {
		e.tasks.Go(func() {
			var page bytes.Buffer
			_ = gob.NewEncoder(&page).Encode(some) // plain values into memory
			for _, reply := range s.cfg.AskReceived(e.ctx, e.group, page.Bytes()) {
				var received map[int]uint64
				if err := gob.NewDecoder(bytes.NewReader(reply)).Decode(&received); err != nil {
					e.Log.Warn("cannot decode a node's delivery counts; lost deliveries wait for ack_wait", zap.Error(err))
					continue
				}
				e.Post(func() { done(received) })
			}
		})
	}
}
