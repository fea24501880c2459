package ingress

import (
	"bytes"
	"context"
	"encoding/gob"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/accounts"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// relayGroup is the only event group of a cluster whose gets go to the leader alone.
	relayGroup = 1
	// The hub keeps localGets off the routes, but not routedGets. That matches the gets of Key-Value and Object Store
	// clients. Gets with a shorter subject reach every node, because they match unsupportedSubjects.
	localGets, routedGets = "DIRECT.GET.>", "DIRECT.GET.*.*.>"
	// relayMargin lets the subscription of a leader that serves reach this node's hub.
	relayMargin = 250 * time.Millisecond
	// attractAfter is how long a former leader keeps its subscription. If it is elected again within that time, the
	// other nodes may not have noticed a change.
	attractAfter = 5 * time.Second
)

// getRouter keeps direct gets away from the nodes that have no use for them. A get reaches the node of its client,
// which holds it, and the leader. When the leader changes, each node relays the gets that it holds to the new one.
//
// With several groups most nodes lead one, so every node receives every get, as with other requests.
type getRouter struct {
	mu      sync.Mutex
	cancels []func()  // of the subscriptions to routedGets
	led     time.Time // when this node was last seen to lead

	// leader and since belong to the goroutine of retryGets, or to the relay in progress while busy is set.
	busy   atomic.Bool
	leader string
	since  time.Time // gets that arrive later reach the leader directly; zero until it serves
}

func (s *Server) routesGets() bool { return ports.RoutesGets(&s.cfg) }

// routesGetsOf is false for an account without JetStream, whose requests the leader of group 0 rejects.
func (s *Server) routesGetsOf(a *accounts.Account) bool { return a.JetStream && s.routesGets() }

// attractGets subscribes to the gets of the other nodes while this node leads. They are handled by the subscription
// to localGets, which receives whatever reaches this hub.
func (s *Server) attractGets() {
	r := &s.router
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.engines.Engine(relayGroup) == nil {
		if time.Since(r.led) >= attractAfter {
			for _, cancel := range r.cancels {
				cancel()
			}
			r.cancels = nil
		}
		return
	}
	if r.led = time.Now(); r.cancels != nil {
		return
	}
	for _, a := range s.accounts.All() {
		if a.Silent || !s.routesGetsOf(a) {
			continue
		}
		for _, prefix := range s.accounts.APIPrefixes() {
			cancel, err := a.Conn.Subscribe(prefix+"."+routedGets, func(*Msg) {})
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
	Msg             *Msg
}

// relayHeld sends the next page of the held gets that the leader may have missed. It returns the time since which gets
// have reached the leader directly, and false while that is not known.
func (s *Server) relayHeld(leader string) (since time.Time, known bool) {
	r := &s.router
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
	calls := s.held.TakeGets(relayGroup, func(c *request.Call) bool { return !known || c.At.Before(since) })
	if known && len(calls) == 0 {
		return since, true
	}
	r.busy.Store(true)
	s.scope.Go(func() {
		defer r.busy.Store(false)
		if err := s.sendGets(leader, calls); err != nil {
			for _, c := range calls {
				s.held.Hold(c)
			}
		} else if !known {
			r.since = time.Now().Add(relayMargin)
		}
	})
	return since, known
}

func (s *Server) sendGets(leader string, calls []*request.Call) error {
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
	return s.cfg.RelayGets(ctx, leader, relayGroup, page.Bytes())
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

// confirmAbsent dispatches a get again once this node's directory is current: a stream that it lacks may be new.
func (s *Server) confirmAbsent(ctx context.Context, c *request.Call) {
	if s.cfg.ReadIndex(ctx, 0) != nil {
		s.held.Hold(c)
		return
	}
	c.Confirmed = true
	s.dispatch(c) //nolint:contextcheck // the call outlives this task
}

// retryGets serves or relays the held gets, and forgets those that another leader received.
func (s *Server) retryGets() {
	if s.routesGets() {
		s.attractGets()
		s.retryGroupGets(relayGroup) // also without gets, to follow the leader
		return
	}
	for _, group := range s.held.GroupsWithGets() {
		s.retryGroupGets(group)
	}
}

func (s *Server) retryGroupGets(group uint32) {
	if e := s.engines.Engine(group); e != nil && e.Term.Check() == nil {
		for _, c := range s.held.TakeGets(group, func(*request.Call) bool { return true }) {
			s.dispatch(c)
		}
	}
	leader, heard := s.meta.GroupLeader(group)
	elsewhere, received := leader != "" && leader != s.cfg.Node, heard.Add(-request.SureAfter)
	var since time.Time // earlier gets did not reach this leader
	if s.routesGets() {
		since, elsewhere = s.relayHeld(leader)
	}
	reached := func(c *request.Call) bool {
		return elsewhere && !c.At.Before(since) && (c.Mine || !c.At.After(received))
	}
	s.held.SweepGets(group, reached)
}
