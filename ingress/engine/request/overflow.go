package request

import (
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

const (
	// maxHeldBytes bounds the requests that a node holds, beside Config.HoldMax.
	maxHeldBytes = 32 << 20
	// maxOverflowBytes bounds what is remembered of the requests that could not be held.
	maxOverflowBytes = 16 << 20
	// overflowWait is how long such a request waits for its error. A leader that this node does not know of may have
	// received it, and that leader's reply must arrive first.
	overflowWait = 4 * SureAfter
)

// overflowed is a request that could not be held, without its body.
type overflowed struct {
	*Call

	leader string // of its group when it overflowed; empty if there was none
}

// addOverflow makes sure that a request which cannot be held gets a reply.
func (h *Holder) addOverflow(c *Call) {
	if c.Msg.Reply == "" {
		return
	}
	o := overflowed{Call: &Call{
		Account: c.Account, Req: c.Req, Msg: &ports.Msg{Subject: c.Msg.Subject, Reply: c.Msg.Reply},
		At: c.At, Group: c.Group, Mine: c.Mine,
	}}
	if leader, _ := h.meta.GroupLeader(c.Group); leader != h.cfg.Node {
		o.leader = leader
	}
	h.mu.Lock()
	fits := h.overflowBytes < maxOverflowBytes
	if fits {
		h.overflow = append(h.overflow, o)
		h.overflowBytes += o.Msg.Size()
	}
	h.mu.Unlock()
	if !fits && o.leader == "" { // otherwise an immediate error would overtake the leader's reply
		h.rejectOverflowed([]*Call{o.Call})
	}
}

// SweepOverflow forgets the overflowed requests that their leader received, and rejects those that have waited enough.
func (h *Holder) SweepOverflow() {
	h.mu.Lock()
	waiting := h.overflow
	h.overflow = nil
	h.mu.Unlock()
	var due []*Call
	freed := 0
	waiting = slices.DeleteFunc(waiting, func(o overflowed) bool {
		leader, heard := h.meta.GroupLeader(o.Group)
		switch {
		case leader != "" && leader == o.leader && heard.Sub(o.At) >= SureAfter:
		case time.Since(o.At) >= overflowWait:
			due = append(due, o.Call)
		default:
			return false
		}
		freed += o.Msg.Size()
		return true
	})
	h.mu.Lock()
	h.overflow = append(waiting, h.overflow...)
	h.overflowBytes -= freed
	h.mu.Unlock()
	h.rejectOverflowed(due)
}

func (h *Holder) rejectOverflowed(calls []*Call) {
	if len(calls) > 0 {
		h.rejectLeaderless(calls, fmt.Sprintf("more than %d requests or %d MiB are waiting for a leader",
			h.cfg.HoldMax, maxHeldBytes>>20))
	}
}

// rejectLeaderless rejects requests that no leader is known to have received. Every node has them, so only one replies,
// except to a direct get that only its client's node holds.
func (h *Holder) rejectLeaderless(calls []*Call, reason string) {
	if len(calls) == 0 {
		return
	}
	for _, c := range calls {
		c.Account.CountRejected()
	}
	replies := h.cfg.RepliesWithoutLeader()
	e := jsapi.WithText(jsapi.CodeClusterNotAvail,
		reason+"; the request may or may not have been executed, check the result and retry")
	for _, c := range calls {
		isRoutedGet := c.Req.Verb == jsapi.VerbDirectGet && h.cfg.RoutesGets() && c.Account.JetStream
		if replies || c.Mine || isRoutedGet {
			c.API().Error(e)
		}
	}
}
