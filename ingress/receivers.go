package ingress

import (
	"bytes"
	"encoding/gob"
	"slices"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/consumer"
	"github.com/holdfast-mq/holdfast/ingress/internal/inboxes"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// receivedQuery asks the hub Server how many messages the ended subscription of an inbox received.
type receivedQuery struct {
	ID     int
	Inbox  inboxes.Inbox
	Server string
}

// askReceived implements consumer.Config.AskReceived.
func (e *engine) askReceived(ended []consumer.EndedSubscription, done func(received map[int]uint64)) {
	s := e.srv
	var queries []receivedQuery
	for i, sub := range ended {
		// The other node knows the subscription of the last pull. Without a new pull, a later one is not the same.
		in := inboxes.Inbox{Account: sub.Account, Subject: sub.Inbox}
		if pulled, _ := s.watcher.registries[e.group].Tracked(in); pulled == sub.Subscription {
			server, _ := s.cfg.Receivers.Server(sub.Subscription)
			queries = append(queries, receivedQuery{i, in, server})
		}
	}
	for some := range slices.Chunk(queries, workersPerPage) {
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

// CountReceived tells a group's leader how many messages the ended subscriptions of this node's workers received.
func (s *Server) CountReceived(group uint32, page []byte) ([]byte, error) {
	r := s.cfg.Receivers
	if group > s.cfg.Groups || r == nil {
		return nil, record.ErrNotFound
	}
	var queries []receivedQuery
	if err := gob.NewDecoder(bytes.NewReader(page)).Decode(&queries); err != nil {
		return nil, err
	}
	received := make(map[int]uint64)
	for _, q := range queries {
		subscription, replaced := s.watcher.registries[group].Tracked(q.Inbox)
		if subscription == nil || replaced { // if the two overlapped, the leader has counted the messages of both
			continue
		}
		_, alive := r.Find(q.Inbox.Account, q.Inbox.Subject)
		if server, routed := r.Server(subscription); server == q.Server && !routed && !alive {
			received[q.ID] = r.Received(subscription)
		}
	}
	var reply bytes.Buffer
	err := gob.NewEncoder(&reply).Encode(received)
	return reply.Bytes(), err
}
