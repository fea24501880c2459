package pullwatch

import (
	"bytes"
	"encoding/gob"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Workers returns the next page of this node's workers in a group, or nil after the last. A new round starts
// again with the first page. If a worker may be missing, an error follows the last page, so that the leader asks again.
func (w *Watcher) Workers(group uint32, round uint64) ([]byte, error) {
	if !w.mayExist(group) {
		return nil, record.ErrNotFound
	}
	lagging := w.deferred.lagging() // first, so that a pull which is noted meanwhile is not missed
	workers := w.Registry(group).Report(round, PageSize, time.Now(), w.Subscribed)
	switch {
	case len(workers) > 0:
		return encodeWorkers(workers)
	case lagging:
		return nil, errDirectoryLags
	default:
		return nil, nil
	}
}

func encodeWorkers(workers []inboxes.Worker) ([]byte, error) {
	var page bytes.Buffer
	err := gob.NewEncoder(&page).Encode(workers) // subjects need not be UTF-8, which JSON requires
	return page.Bytes(), err
}

// DecodeWorkers decodes a page of Workers or EndOpenPulls.
func DecodeWorkers(page []byte) (workers []inboxes.Worker, err error) {
	err = gob.NewDecoder(bytes.NewReader(page)).Decode(&workers)
	return workers, err
}

// ReceivedQuery asks the hub Server how many messages the subscription of an inbox received, if that has ended.
type ReceivedQuery struct {
	// Open also accepts a subscription that has not ended.
	Open bool

	ID     int
	Inbox  inboxes.Inbox
	Server string
}

// CountReceived tells a group's leader how many messages the ended subscriptions of this node's workers received.
func (w *Watcher) CountReceived(group uint32, page []byte) ([]byte, error) {
	r := w.cfg.Receivers()
	if !w.mayExist(group) {
		return nil, record.ErrNotFound
	}
	var queries []ReceivedQuery
	if err := gob.NewDecoder(bytes.NewReader(page)).Decode(&queries); err != nil {
		return nil, err
	}
	received := make(map[int]uint64)
	for _, q := range queries {
		subscription, replaced := w.Registry(group).Tracked(q.Inbox)
		if subscription == nil || replaced { // if the two overlapped, the leader has counted the messages of both
			continue
		}
		_, alive := r.Find(q.Inbox.Account, q.Inbox.Subject)
		if server, routed := r.Server(subscription); server == q.Server && !routed && (!alive || q.Open) {
			received[q.ID] = r.Received(subscription)
		}
	}
	var reply bytes.Buffer
	err := gob.NewEncoder(&reply).Encode(received)
	return reply.Bytes(), err
}
