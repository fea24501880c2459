package ingress

import (
	"bytes"
	"context"
	"encoding/gob"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// relayMargin lets the subscription of a leader that serves reach this node's hub.
	relayMargin = 250 * time.Millisecond
	// attractAfter is how long a former leader keeps its subscription. If it is elected again within that time, the
	// other nodes may not have noticed a change.
	attractAfter = 5 * time.Second
)

// getRouter keeps direct gets away from the nodes that have no use for them. A get reaches the node of its client,
// which holds it, and the leader. When the leader changes, each node relays the gets that it holds to the new one.
//
// The leader of the only group attracts all gets. With several groups that are placed, each stream attracts its own. With
// several groups on every node, most nodes lead one, so every node receives every get, as with other requests.
type getRouter struct {
	mu      sync.Mutex
	cancels []func()  // of the subscriptions to all gets
	led     time.Time // when this node last needed them

	relays map[uint32]*relay // by group; belongs to the goroutine of retryGets
}

// relay follows the leader of one group.
type relay struct {
	// leader and since belong to the goroutine of retryGets, or to the relay in progress while busy is set.
	busy   atomic.Bool
	leader string
	since  time.Time // gets that arrive later reach the leader directly; zero until it serves
}

// attractGets subscribes to all gets of the other nodes while this node needs them. They are handled by the subscription
// to ports.LocalGets, which receives every get that reaches this hub.
func (s *Server) attractGets() {
	r := &s.router
	r.mu.Lock()
	defer r.mu.Unlock()
	if groups := s.cfg.Layout().Groups; s.cfg.RoutesGets() && (len(groups) > 1 || s.engines.Engine(groups[0]) == nil) {
		if time.Since(r.led) >= attractAfter {
			for _, cancel := range r.cancels {
				cancel()
			}
			r.cancels = nil
		}
		return
	}
	r.led = time.Now()
	if r.cancels != nil {
		return
	}
	for _, a := range s.accounts.All() {
		if a.Silent || !a.JetStream {
			continue
		}
		for _, prefix := range s.accounts.APIPrefixes() {
			cancel, err := a.Conn.Subscribe(prefix+"."+ports.RoutedGets("*"), func(*ports.Msg) {})
			if err != nil {
				s.cfg.Logger.Warn("cannot subscribe to direct gets", zap.String("account", a.Name), zap.Error(err))
				continue
			}
			r.cancels = append(r.cancels, cancel)
		}
	}
}

// relayedGet is a get on its way to a new leader.
type relayedGet struct {
	Account, Prefix string
	Msg             *ports.Msg
}

// relayHeld sends the next page of the held gets that the leader may have missed. It returns the time since which gets
// have reached the leader directly, and false while that is not known.
func (s *Server) relayHeld(group uint32, leader string) (since time.Time, known bool) {
	r := s.router.relays[group]
	if r == nil {
		r = new(relay)
		s.router.relays[group] = r
	}
	if r.busy.Load() {
		return time.Time{}, false
	}
	if leader != r.leader {
		r.leader, r.since = leader, time.Time{}
	}
	if leader == "" || leader == s.cfg.Node {
		return time.Time{}, false
	}
	since, known = r.since, !r.since.IsZero()
	calls := s.held.TakeGets(group, func(c *request.Call) bool {
		return !known || c.At.Before(since) || s.moves.mayHaveMissed(c)
	})
	if known && len(calls) == 0 {
		return since, true
	}
	r.busy.Store(true)
	s.scope.Go(func() {
		defer r.busy.Store(false)
		if err := s.sendGets(group, leader, calls); err != nil {
			for _, c := range calls {
				s.held.Hold(c)
			}
		} else if !known {
			r.since = time.Now().Add(relayMargin)
		}
	})
	return since, known
}

func (s *Server) sendGets(group uint32, leader string, calls []*request.Call) error {
	gets := make([]relayedGet, len(calls))
	for i, c := range calls {
		prefix, _, _ := strings.Cut(c.Msg.Subject, ".DIRECT.GET.")
		gets[i] = relayedGet{Account: c.Account.Name, Prefix: prefix, Msg: c.Msg}
	}
	var page bytes.Buffer
	if err := gob.NewEncoder(&page).Encode(gets); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(s.scope.Ctx, 2*request.SureAfter)
	defer cancel()
	return s.cfg.RelayGets(ctx, leader, group, page.Bytes())
}

// ServeGets is called on a new leader with a page of the direct gets that another node held. It returns
// record.ErrNotLeader until this node serves the group.
func (s *Server) ServeGets(group uint32, page []byte) error {
	var gets []relayedGet
	if err := gob.NewDecoder(bytes.NewReader(page)).Decode(&gets); err != nil {
		return err
	}
	e := s.engines.Engine(group)
	if e == nil || !s.Serving(group) {
		return record.ErrNotLeader
	}
	e.ExpectRelayedGets()
	for _, g := range gets {
		a := s.accounts.Get(g.Account)
		if a == nil || g.Msg == nil {
			continue
		}
		if req, ok := jsapi.ParseRequest(g.Prefix, g.Msg.Subject); ok && req.Verb == jsapi.VerbDirectGet {
			s.dispatch(&request.Call{Account: a, Req: req, Msg: g.Msg, At: time.Now(), Relayed: true})
		}
	}
	return nil
}

// reachesEveryNode reports whether a direct get is not routed by ports.RoutedGets.
func reachesEveryNode(c *request.Call) bool {
	return !strings.Contains(c.Req.Rest, ".") || c.Account.BehindUplink(c.Msg.Reply)
}

// dispatchAbsentGet is dispatch for a routed get whose stream is not in this node's directory.
func (s *Server) dispatchAbsentGet(c *request.Call) {
	switch groups := s.cfg.Layout().Groups; {
	case len(groups) == 1: // its leader attracts every get
		s.dispatchToGroup(c, groups[0])
	case reachesEveryNode(c):
		s.dispatchToMeta(c)
	case c.Confirmed:
		c.Account.NoResponders(c.Msg.Subject, c.Msg.Reply)
	default:
		c.Group = groups[0] // for any stream group, Submit calls confirmAbsent
		s.metaAPI.Submit(c)
	}
}

// confirmAbsent dispatches a get again once this node's directory is current: a stream that it lacks may be new.
func (s *Server) confirmAbsent(ctx context.Context, c *request.Call) {
	for s.cfg.ReadIndex(ctx, 0) != nil {
		if len(s.cfg.Layout().Groups) == 1 {
			s.held.Hold(c)
			return
		}
		if !scope.Sleep(ctx, request.RetryEvery) { // no other node need have received it
			c.API().Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
			return
		}
	}
	c.Confirmed = true
	s.dispatch(c) //nolint:contextcheck // the call outlives this task
}

// retryGets serves or relays the held gets, and forgets those that another leader received.
func (s *Server) retryGets() {
	s.attractGets()
	groups := s.held.GroupsWithGets()
	if s.cfg.RoutesGets() {
		groups = append(groups, s.cfg.Layout().Groups...) // also without gets, to follow the leaders
		slices.Sort(groups)
		groups = slices.Compact(groups)
	}
	maps.DeleteFunc(s.router.relays, func(group uint32, _ *relay) bool { return !slices.Contains(groups, group) })
	for _, group := range groups {
		s.retryGroupGets(group)
	}
}

func (s *Server) retryGroupGets(group uint32) {
	if len(s.moves.recent) > 0 {
		for _, c := range s.held.TakeGets(group, s.moves.left) {
			s.dispatch(c)
		}
	}
	if e := s.engines.Engine(group); e != nil && e.Term.Check() == nil {
		for _, c := range s.held.TakeGets(group, func(*request.Call) bool { return true }) {
			s.dispatch(c)
		}
	}
	leader, heard := s.meta.GroupLeader(group)
	elsewhere, received := leader != "" && leader != s.cfg.Node, heard.Add(-request.SureAfter)
	var since time.Time // earlier gets did not reach this leader
	if s.cfg.RoutesGets() {
		since, elsewhere = s.relayHeld(group, leader)
	}
	reached := func(c *request.Call) bool {
		return elsewhere && !c.At.Before(since) && (c.Mine || !c.At.After(received))
	}
	s.held.SweepGets(group, reached)
}
