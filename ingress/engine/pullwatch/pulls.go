package pullwatch

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Describe returns the parts of a pull request that are needed to end it later.
func Describe(q *jsapi.NextRequest) inboxes.Pull {
	p := inboxes.Pull{Batch: max(q.Batch, 1), Bytes: max(q.MaxBytes, 0), Heartbeat: q.Heartbeat > 0, Keep: q.Expires}
	switch {
	case q.NoWait && q.Expires == 0:
		p.Keep = jsapi.DefaultInactiveThreshold // its client has given up by then
	case p.Heartbeat || q.Expires == 0:
		p.Keep = max(q.Expires, KeepInbox)
	}
	return p
}

// DescribeSent is Describe for a request that a Registry is to remember. subject is where it was sent.
func DescribeSent(q *jsapi.NextRequest, subject string) inboxes.Pull {
	p := Describe(q)
	if q.Coalesce {
		p.Series = subject
	}
	return p
}

// IsLoop reports whether a pull is of a worker that fetches one message at a time, with heartbeats.
func IsLoop(p inboxes.Pull) bool { return p.Batch <= 1 && p.Heartbeat }

// OpenPulls sums the pull requests of each inbox: a worker gets one status, however many requests it has open.
type OpenPulls map[inboxes.Inbox]inboxes.Pull

// Add adds a pull request.
func (o OpenPulls) Add(a *accounts.Account, reply string, q *jsapi.NextRequest) {
	in, p := inboxes.Inbox{Account: a.Name, Subject: reply}, Describe(q)
	sum := o[in]
	if IsLoop(sum) && IsLoop(p) {
		sum.Batch = 0 // see pullGate
	}
	o[in] = inboxes.Pull{Batch: sum.Batch + p.Batch, Bytes: sum.Bytes + p.Bytes, Heartbeat: sum.Heartbeat || p.Heartbeat}
}

// Workers returns the inboxes with their pulls, in no order.
func (o OpenPulls) Workers() []inboxes.Worker {
	workers := make([]inboxes.Worker, 0, len(o))
	for in, p := range o {
		workers = append(workers, inboxes.Worker{Inbox: in, Pull: p})
	}
	return workers
}

// EndPulls notifies a worker that its open pull requests are gone, so that it pulls again.
func (w *Watcher) EndPulls(in inboxes.Inbox, p inboxes.Pull) {
	if p.Served {
		return
	}
	a := w.cfg.Accounts.Get(in.Account)
	a.Send(in.Subject, jsapi.AppendPendingStatus(nil, jsapi.StatusLeadershipChange, p.Batch, p.Bytes), nil)
	if p.Heartbeat {
		// nats.js subtracts the pending counts of a 409 but pulls again only at the next other status. A timeout
		// without counts changes nothing for clients that have pulled already.
		a.Send(in.Subject, jsapi.AppendStatus(nil, jsapi.StatusRequestTimeout), nil)
	}
}

// EndOpenPulls has the successor end the pulls, because only it knows which of them reached it too. If it cannot,
// this node ends them.
func (w *Watcher) EndOpenPulls(ctx context.Context, group uint32, pulls OpenPulls) {
	passing := true
	for some := range slices.Chunk(pulls.Workers(), PageSize) {
		if passing {
			page, err := encodeWorkers(some)
			passing = err == nil && w.cfg.PassWorkers(ctx, group, page) == nil
			if passing {
				continue
			}
		}
		for _, worker := range some {
			w.EndPulls(worker.Inbox, worker.Pull)
		}
	}
}
