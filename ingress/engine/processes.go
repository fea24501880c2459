package engine

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobqueue"
)

const (
	// processQueryPrefix distinguishes a jobqueue.ProcessReport from the other queries to a leader.
	processQueryPrefix = "\x00processes"
	// processQueryTimeout bounds the wait for one leader. A later report replaces one that is lost.
	processQueryTimeout = time.Second
)

// processPeers implements jobqueue.Peers.
type processPeers struct{ e *Engine }

func (p processPeers) Own() (group uint32, shared bool) {
	return p.e.group, len(p.e.mgr.cfg.Layout().Groups) > 1
}

func (p processPeers) Send(report *jobqueue.ProcessReport, receive func(*jobqueue.ProcessReport)) {
	e := p.e
	body, _ := json.Marshal(report) //nolint:errchkjson // strings and numbers
	query := append([]byte(processQueryPrefix), body...)
	for _, group := range e.mgr.cfg.Layout().Groups {
		if group == e.group {
			continue
		}
		e.tasks.Go(func() {
			reply := new(jobqueue.ProcessReport)
			if encoded, err := p.ask(group, query); err == nil && json.Unmarshal(encoded, reply) == nil {
				e.Post(func() { receive(reply) })
			}
		})
	}
}

func (p processPeers) ask(group uint32, query []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(p.e.ctx, processQueryTimeout)
	defer cancel()
	mgr := p.e.mgr
	if local := mgr.Engine(group); local != nil {
		return ServeProcessQuery(ctx, local, query)
	}
	return mgr.cfg.AskLeader(ctx, group, query)
}

// IsProcessQuery reports whether a query to a leader is for ServeProcessQuery.
func IsProcessQuery(query []byte) bool { return bytes.HasPrefix(query, []byte(processQueryPrefix)) }

// ServeProcessQuery exchanges reports of worker processes between another group and that of an engine.
func ServeProcessQuery(ctx context.Context, e *Engine, query []byte) ([]byte, error) {
	report := new(jobqueue.ProcessReport)
	if err := json.Unmarshal(query[len(processQueryPrefix):], report); err != nil {
		return nil, fmt.Errorf("decoding a report of worker processes: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, processQueryTimeout)
	defer cancel()
	reply := make(chan *jobqueue.ProcessReport, 1)
	e.Post(func() { reply <- e.jobQueues.Processes.Answer(report) })
	select {
	case own := <-reply:
		return json.Marshal(own)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
