package request

import (
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// Meta tells a Holder who leads; see ports.Meta.
type Meta interface {
	GroupLeader(group uint32) (node string, heard time.Time)
}

// Holder keeps requests until a leader is certain to have received them. Every node receives every request, and only the
// leader replies. A crashed leader is still named for a second or two, so the other nodes keep a spare copy until they
// have had contact with the leader SureAfter after the request arrived. A node that becomes the leader replies to its
// copies.
//
// While no leader crashes, exactly one node replies, even during a transfer: the old leader has given up its lease, and
// its successor has had no contact with it since. Only requests from a crashed leader's last SureAfter can get two
// replies. A spare that would destroy data therefore gets error 10008 instead of being executed, and a spare create is
// discarded when a change of the same stream follows it. A follower whose log lacks a change cannot be elected before it
// has had contact with the leader that made it.
type Holder struct {
	cfg   *ports.Config
	meta  Meta
	gets  getHolder
	mu    sync.Mutex
	calls []*Call // by arrival
	// trying holds the calls that Retry is dispatching.
	trying []*Call
	bytes  int // of calls

	overflow      []overflowed // by arrival
	overflowBytes int
}

// NewHolder returns an empty holder.
func NewHolder(cfg *ports.Config, meta Meta) *Holder { return &Holder{cfg: cfg, meta: meta} }

// Len returns the number of held requests, not counting the direct gets of event groups.
func (h *Holder) Len() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.calls)
}

// SureAfter is how long after a request a contact with the leader proves that the leader received it too. It is far above
// the latency between two servers, and above that of replication.
const SureAfter = 500 * time.Millisecond

// keepFor is how long a request waits for a leader, well above the timeouts of clients.
const keepFor = 30 * time.Second

// RetryEvery is the interval at which held requests are retried. It is a variable only for tests in virtual time, where an
// idle hour would otherwise take 72,000 rounds.
var RetryEvery = 50 * time.Millisecond //nolint:gochecknoglobals // only TestMain assigns it

// LeaveToLeader leaves a call to the leader of its group, which this node is not.
func (h *Holder) LeaveToLeader(c *Call) {
	leader, heard := h.meta.GroupLeader(c.Group)
	if leader == "" || leader == h.cfg.Node {
		h.Hold(c) // there is no leader, or this node is becoming it
		return
	}
	if c.Mine {
		// This node's lease expired before it could reply. The new leader has a spare only if the request is recent.
		c.Mine = false
		if IsStepDown(c.Req.Verb) || time.Since(c.At) > 2*SureAfter {
			c.API().Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
			return
		}
	}
	// The leader replies to a step-down after its successor serves, so the successor must keep no spare of it.
	if heard.Sub(c.At) < SureAfter && !IsStepDown(c.Req.Verb) {
		h.mu.Lock()
		c.Spare = true
		h.mu.Unlock()
		h.Hold(c)
	}
}

// Fenced is Call.API for a read, whose reply may leave only while this node leads. If the lease has expired, the call is
// held for the next leader.
func (h *Holder) Fenced(c *Call, leads func() error) *api.Call {
	ac := c.API()
	ac.Fence, ac.Lost = leads, func() { h.holdOrReject(c) }
	return ac
}

// holdOrReject handles a call whose reply was withheld because the lease had expired.
func (h *Holder) holdOrReject(c *Call) {
	if time.Since(c.At) < h.cfg.HoldFor {
		h.Hold(c)
		return
	}
	c.API().Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
}

// HoldIfYoung holds a call whose term has ended, and returns true, if the call is repeatable and so recent that the next
// leader has a spare of it.
func (h *Holder) HoldIfYoung(c *Call) bool {
	if !Repeatable(c.Req.Verb) || time.Since(c.At) >= 2*SureAfter {
		return false
	}
	h.Hold(c)
	return true
}

// Hold keeps a request. If the holder is full, the oldest spares overflow, or else the request itself.
func (h *Holder) Hold(c *Call) {
	if c.Req.Verb == jsapi.VerbDirectGet && c.Group != 0 {
		if !h.gets.add(c) {
			h.addOverflow(c)
		}
		return
	}
	for _, o := range h.add(c) {
		h.addOverflow(o)
	}
}

// add returns the calls that no longer fit.
func (h *Holder) add(c *Call) (out []*Call) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c.void {
		return nil
	}
	for len(h.calls) >= h.cfg.HoldMax || h.bytes >= maxHeldBytes {
		i := slices.IndexFunc(h.calls, func(o *Call) bool { return o.Spare })
		if i < 0 {
			return append(out, c)
		}
		out = append(out, h.calls[i])
		h.bytes -= h.calls[i].Msg.Size()
		h.calls = slices.Delete(h.calls, i, i+1)
	}
	h.calls = append(h.calls, c)
	h.bytes += c.Msg.Size()
	return out
}

// VoidSpares discards the spare creates that a newly arrived request would undo or change.
func (h *Holder) VoidSpares(a *accounts.Account, req *jsapi.Request) {
	if !changes(req.Verb) {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, calls := range [][]*Call{h.calls, h.trying} {
		for _, c := range calls {
			if c.Spare && c.Account == a && c.Req.Stream == req.Stream && affects(req, c) {
				c.void = true
			}
		}
	}
}

// affects reports whether change may affect the stream or consumer that c creates.
func affects(change *jsapi.Request, c *Call) bool {
	if change.Consumer == "" { // a change of the stream
		return creates(c.Req.Verb)
	}
	return creates(c.Req.Verb) && c.Req.Verb != jsapi.VerbStreamCreate &&
		(c.Req.Consumer == change.Consumer || c.Req.Consumer == "") // whose name is in the body
}

// Retry passes the held requests to dispatch, which may hold them again, and rejects those that have waited too long.
func (h *Holder) Retry(dispatch func(*Call)) {
	h.mu.Lock()
	calls := h.calls
	h.calls, h.trying, h.bytes = nil, calls, 0
	h.mu.Unlock()
	var expired []*Call
	for _, c := range calls {
		h.mu.Lock()
		void := c.void
		h.mu.Unlock()
		switch {
		case void:
		case time.Since(c.At) < h.maxWait():
			dispatch(c)
		default:
			expired = append(expired, c)
		}
	}
	h.rejectExpired(expired)
	h.mu.Lock()
	h.trying = nil
	h.mu.Unlock()
}

func (h *Holder) maxWait() time.Duration { return max(keepFor, h.cfg.HoldFor) }

func (h *Holder) rejectExpired(calls []*Call) {
	h.rejectLeaderless(calls, "no leader was reachable for "+h.maxWait().String())
}
