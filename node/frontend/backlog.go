package frontend

import (
	"bytes"
	"context"
	"encoding/gob"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
)

const (
	// backlogTimeout bounds how long a node that does not reply delays deliveries.
	backlogTimeout = 250 * time.Millisecond
	// askAfter is how many bytes must have been sent to a node before its backlog is requested again.
	askAfter = 64 << 10
	// maxBacklogReply bounds the subjects in one reply, in bytes.
	maxBacklogReply = 512 << 10
)

// backlogMeter measures where this node's deliveries wait: at its clients, on its uplinks and routes, and at the clients
// of the nodes behind those.
type backlogMeter struct {
	hub    *hub.Hub
	host   *replication.Host
	routes *hub.RouteMeter
	// sentWhenClear holds the bytes sent to each node when it last reported no slow client.
	sentWhenClear map[string]int64
}

// Backlog implements ports.Hub.
func (m *backlogMeter) Backlog(ctx context.Context) (window int, slow map[string][]string) {
	routed, sent := m.routes.Measure()
	remote := make(map[string]*hub.Backlog)
	var wg sync.WaitGroup
	for id, total := range sent {
		if grown := total - m.sentWhenClear[id]; grown < 0 || grown >= askAfter { // below 0: a new route
			b := new(hub.Backlog)
			remote[id] = b
			wg.Go(func() { *b = m.fetchBacklog(ctx, id) })
		}
	}
	all := m.hub.ClientBacklog()
	all.Slow[""] = routed
	wg.Wait()
	add := func(b hub.Backlog) {
		if b.Window > 0 {
			all.Window, all.Delay = min(all.Window, b.Window), max(all.Delay, b.Delay)
		}
		for account, subjects := range b.Slow {
			all.Slow[account] = append(all.Slow[account], subjects...)
		}
	}
	add(m.hub.UplinkBacklog())
	for id, b := range remote {
		if len(b.Slow) == 0 {
			m.sentWhenClear[id] = sent[id]
		}
		add(*b)
	}
	select {
	case <-time.After(all.Delay):
	case <-ctx.Done():
	}
	return all.Window, all.Slow
}

// fetchBacklog returns a node's backlog, or zero if it does not reply. Its max_pending then
// applies.
func (m *backlogMeter) fetchBacklog(ctx context.Context, id string) hub.Backlog {
	ctx, cancel := context.WithTimeout(ctx, backlogTimeout)
	defer cancel()
	var b hub.Backlog
	reply, err := m.host.Transport().Call(ctx, id, replication.Metadata, cluster.CallBacklog, nil)
	if err != nil || gob.NewDecoder(bytes.NewReader(reply)).Decode(&b) != nil {
		return hub.Backlog{}
	}
	return b
}
