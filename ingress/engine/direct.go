package engine

import (
	"hash/maphash"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/stream/direct"
)

// handleDirectGet serves a direct get of a live stream of this group.
func (e *Engine) handleDirectGet(c *request.Call) {
	if e.seenGets.isCopy(c) {
		return
	}
	st := e.liveStream(c)
	switch {
	case st != nil && st.quarantined != "":
		c.API().Error(st.quarantineError())
	case st != nil && e.deferUntilLoaded(st, &event{kind: evAPI, call: c}):
	case st != nil && (st.applied.Config.AllowDirect || c.ForOrigin):
		r := direct.Request{Client: e.mgr.Held.DirectClient(c), Header: c.Msg.Header, Body: c.Msg.Data, LastFor: c.Req.Rest}
		if !e.gets.Serve(&st.Stream, &r) {
			c.RejectOverloaded()
		}
	default:
		e.handleUnservedGet(st, c)
	}
}

// handleUnservedGet handles a direct get whose stream is absent, in which case st is nil, or does not allow it.
func (e *Engine) handleUnservedGet(st *stream, c *request.Call) {
	switch {
	case e.Term.Check() != nil || e.Planner.Err() != nil || (st == nil && e.transit.isElsewhere(c)):
		e.mgr.Held.Hold(c)
	case st == nil && !c.Confirmed && e.mgr.cfg.RoutesGets():
		e.mgr.MetaAPI.Submit(c)
	default:
		c.Account.NoResponders(c.Msg.Subject, c.Msg.Reply) // JetStream has no subscription for it
	}
}

// rememberFor and maxRemembered bound what a leader remembers to recognize a relayed get that it has received itself.
const rememberFor, maxRemembered = 2 * time.Second, 1 << 18

// ExpectRelayedGets makes the engine discard relayed copies of gets for a while longer. Call it before offering them.
func (e *Engine) ExpectRelayedGets() { e.Post(e.seenGets.extendMemory) }

// seenGets remembers the gets of a term for as long as other nodes may relay copies of them. It belongs to the engine's
// goroutine.
type seenGets struct {
	until  time.Time
	seed   maphash.Seed
	hashes map[uint64]struct{} // nil after until
}

func (g *seenGets) extendMemory() {
	g.until = time.Now().Add(rememberFor)
	if g.hashes == nil {
		g.seed, g.hashes = maphash.MakeSeed(), make(map[uint64]struct{})
	}
}

// isCopy records a get, and reports whether it is a relayed copy of a recorded one.
func (g *seenGets) isCopy(c *request.Call) bool {
	relayed := c.Relayed
	c.Relayed = false // a call that has to wait is checked again, and must not match itself
	if g.hashes == nil || c.At.After(g.until) {
		g.hashes = nil
		return false
	}
	hash := maphash.Comparable(g.seed, [...]string{c.Account.Name, c.Msg.Subject, c.Msg.Reply, string(c.Msg.Data)})
	_, seen := g.hashes[hash]
	if len(g.hashes) < maxRemembered {
		g.hashes[hash] = struct{}{}
	}
	return seen && relayed
}
