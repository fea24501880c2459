package ingress

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/metaapi"
	"github.com/holdfast-mq/holdfast/ingress/engine/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/ingress/stream/pace"
	"github.com/holdfast-mq/holdfast/ingress/stream/republish"
)

// Reader returns this node's replica of a group, whether or not it leads, or nil if it holds none.
type Reader func(group uint32) plan.Store

// Server is the NATS side of one node. It assembles the packages below this one and routes API requests to them.
type Server struct {
	cfg      ports.Config
	meta     ports.Meta
	scope    *scope.Scope
	dir      *directory.Directory
	quota    *quota.Ledger
	accounts *accounts.Set
	pacer    *pace.Pacer
	copies   *republish.Queue
	held     *request.Holder
	watcher  *pullwatch.Watcher
	rules    *metaapi.Rules
	metaAPI  *metaapi.Service
	engines  *engine.Manager
	replicas *engine.Replicas

	histories *history.Watcher

	live   liveGroups
	router getRouter
	moves  moveFollower
}

// New connects every account of the hub and begins to serve.
func New(cfg ports.Config, meta ports.Meta, read Reader) (*Server, error) {
	if err := setDefaults(&cfg); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, meta: meta, scope: scope.New(), dir: directory.New(meta)}
	s.router.relays = make(map[uint32]*relay)
	s.quota = quota.NewLedger(quota.Sources{
		Groups: func() []uint32 { return cfg.Layout().Groups }, Owner: s.ownerOf,
		Read: func(group uint32) quota.Replica { return read(group) }, RateWindow: cfg.RateWindow,
	}, cfg.Logger)
	s.quota.SetLimits(cfg.Quotas)
	s.accounts = accounts.NewSet(&s.cfg, s.scope, cfg.Accounts(), s.dir)
	s.pacer = pace.New(s.accounts.MeasureBacklog)
	s.copies = republish.New(s.pacer, cfg.QueueBytes, cfg.Logger)
	s.held = request.NewHolder(&s.cfg, meta)
	s.watcher = pullwatch.New(pullwatch.Config{Config: &s.cfg, Meta: meta, Dir: s.dir, Accounts: s.accounts, Scope: s.scope})
	clock := request.Clock{Now: cfg.Now, HoldFor: cfg.HoldFor}
	s.buildMetaAPI(clock, read)
	s.buildEngines(clock)
	s.replicas = engine.NewReplicas(s.engines, read)

	s.scope.Go(func() { s.quota.Run(s.scope.Ctx) })
	for _, a := range s.accounts.All() {
		if err := s.openAccount(a, cfg.Hub); err != nil {
			s.Close()
			return nil, fmt.Errorf("account %s: %w", a.Name, err)
		}
	}
	s.attractGets()
	s.scope.Go(s.retryHeld)
	s.scope.Go(func() { s.copies.Run(s.scope.Ctx) })
	s.scope.Go(func() { s.pacer.Run(s.scope.Ctx) })
	s.histories = &history.Watcher{
		Log: cfg.Logger, Ledger: s.quota, DiskSpare: cfg.DiskSpare, Local: s.engines.EvictRecords, Remote: cfg.AskLeader,
	}
	s.scope.Go(func() { s.histories.Run(s.scope.Ctx) })
	s.watcher.Start()
	return s, nil
}

func (s *Server) buildMetaAPI(clock request.Clock, read Reader) {
	s.rules = &metaapi.Rules{Config: &s.cfg, Dir: s.dir, Quota: s.quota, Read: read}
	s.metaAPI = metaapi.New(metaapi.Config{
		Config: &s.cfg, ConfirmAbsent: s.confirmAbsent, Dispatch: s.dispatch, Read: read, Request: s.Request,
		Meta: s.meta, Dir: s.dir, Quota: s.quota, Rules: s.rules, Held: s.held, Clock: clock, Scope: s.scope,
	})
	s.dir.SetAdmission(s.metaAPI.Admit)
	s.dir.SetOpenWhile(s.openWhile)
}

func (s *Server) buildEngines(clock request.Clock) {
	s.engines = engine.NewManager(&s.cfg, engine.Parts{
		Meta: s.meta, Dir: s.dir, Quota: s.quota, Accounts: s.accounts, Held: s.held, Clock: clock, Rules: s.rules,
		MetaAPI: s.metaAPI, Watcher: s.watcher, Copies: s.copies, Pacer: s.pacer, Scope: s.scope, OnLead: s.attractGets,
		Dispatch: s.dispatch,
	})
}

// SetQuotas replaces Config.Quotas. Streams, consumers and messages that exceed the new limits are kept.
func (s *Server) SetQuotas(q *quota.Limits) { s.quota.SetLimits(q) }

// Close stops the server. All calls of Lead must have returned.
func (s *Server) Close() {
	s.engines.Wait()
	s.accounts.CloseConns() // no more requests arrive
	s.scope.Close()         // the tasks can still send their replies
	s.accounts.CloseLinks()
}
