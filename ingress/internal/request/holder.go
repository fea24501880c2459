package request

import (
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/accounts"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Config holds the settings of a Holder. See ingress.Config for the fields of the same name.
type Config struct {
	Node                 string
	HoldFor              time.Duration
	HoldMax              int
	RepliesWithoutLeader func() bool
	// RelaysGets is true if a direct get reaches only the leader and the node of its client.
	RelaysGets bool
}

// Meta tells a Holder who leads; see ports.Meta.
type Meta interface {
	GroupLeader(group uint32) (node string, heard time.Time)
}

// Holder keeps requests until it is certain that somebody answers them. Every node
// gets every request, and the one that leads answers; but for a second or two after
// its death a leader is still named as one. So a node that another one has to answer
// for keeps the request, as a spare, until it has heard of that leader long enough
// after the request came: then the leader got it. A node that becomes the leader
// answers what it keeps.
//
// Exactly one answers while leaders live, also over a transfer: the old one can not
// (its lease is void), and the new one has not heard of it since. Only what a leader
// answered in its last SureAfter may be answered twice; that is why a request that
// destroys data is answered 10008 instead of being executed, and why a spare create is void when a change of the same
// stream comes after it. A follower whose log lacks a change is not elected before it
// has heard of who made it.
type Holder struct {
	cfg   Config
	meta  Meta
	gets  getHolder
	mu    sync.Mutex
	calls []*Call // by arrival
	// trying are those that are being dispatched again.
	trying []*Call
	bytes  int // of calls

	overflow      []overflowed // by arrival
	overflowBytes int
}

// NewHolder returns an empty holder.
func NewHolder(cfg Config, meta Meta) *Holder { return &Holder{cfg: cfg, meta: meta} }

// Len returns the number of held requests, not counting the direct gets of event groups.
func (h *Holder) Len() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.calls)
}

// SureAfter is how long after a request its leader has to have been heard of, so that
// it has the request too: far above the way of a message between two servers, and
// above the time that a log entry takes from leader to follower.
const SureAfter = 500 * time.Millisecond

// keepFor is how long a request waits for a leader, well above the timeouts of clients.
const keepFor = 30 * time.Second

// RetryEvery is the pause between two looks at the held requests.
const RetryEvery = 50 * time.Millisecond

// LeaveToLeader leaves a call to the leader of its group, which this node is not.
func (h *Holder) LeaveToLeader(c *Call) {
	leader, heard := h.meta.GroupLeader(c.Group)
	if leader == "" || leader == h.cfg.Node {
		h.Hold(c) // nobody leads, or this node begins to
		return
	}
	if c.Mine {
		// Its lease ran out before it could answer. The new leader has it as a spare only if it had
		// not heard of this one for long enough after it.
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

// Fenced is Call.API for what is answered from the state as it is: only while this
// node leads. Whoever leads next answers what could not be, if that is harmless.
func (h *Holder) Fenced(c *Call, leads func() error) *api.Call {
	ac := c.API()
	ac.Fence, ac.Lost = leads, func() { h.holdOrReject(c) }
	return ac
}

// holdOrReject takes a call whose answer was not given since the lease had run out.
func (h *Holder) holdOrReject(c *Call) {
	if time.Since(c.At) < h.cfg.HoldFor {
		h.Hold(c)
		return
	}
	c.API().Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
}

// HoldIfYoung says that whoever leads next has a call as a spare, by its age when the
// term ended that had taken it; it is kept here, too.
func (h *Holder) HoldIfYoung(c *Call) bool {
	if !Repeatable(c.Req.Verb) || time.Since(c.At) >= 2*SureAfter {
		return false
	}
	h.Hold(c)
	return true
}

// Hold keeps a request. When there is no room the oldest spares overflow, or else the request itself.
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

// add returns the calls for which there is no room.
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
		h.bytes -= ports.Size(h.calls[i].Msg)
		h.calls = slices.Delete(h.calls, i, i+1)
	}
	h.calls = append(h.calls, c)
	h.bytes += ports.Size(c.Msg)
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

// affects says that a change of a stream may be one of what a create in it made.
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
