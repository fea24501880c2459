package ingress

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/internal/accounts"
	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
	"github.com/holdfast-mq/holdfast/ingress/internal/engine"
	"github.com/holdfast-mq/holdfast/ingress/internal/metaapi"
	"github.com/holdfast-mq/holdfast/ingress/internal/pace"
	"github.com/holdfast-mq/holdfast/ingress/internal/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/internal/quota"
	"github.com/holdfast-mq/holdfast/ingress/internal/republish"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/internal/scope"
)

// Reader returns this node's replica of a group, whether or not it leads.
type Reader func(group uint32) Store

// Server is the NATS side of one node. It assembles the parts in ingress/internal and routes API requests to them.
type Server struct {
	cfg      Config
	meta     Meta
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

	live   liveGroups
	router getRouter
}

// New connects every account of the hub and begins to serve.
func New(cfg Config, hub Hub, meta Meta, read Reader) (*Server, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, meta: meta, scope: scope.New(), dir: directory.New(meta)}
	s.quota = quota.NewLedger(cfg.Groups, func(group uint32) quota.Replica { return read(group) }, cfg.Logger)
	s.quota.SetLimits(cfg.Quotas)
	s.accounts = accounts.NewSet(accounts.Config{
		Domain: cfg.Domain, Receivers: cfg.Receivers, AsksReceived: cfg.AskReceived != nil, Imported: cfg.Imported,
		BehindUplink: cfg.BehindUplink, Detached: cfg.Detached, Backlog: cfg.Backlog, Log: cfg.Logger,
	}, s.scope, hub.Accounts())
	s.pacer = pace.New(s.accounts.MeasureBacklog)
	s.copies = republish.New(s.pacer, cfg.QueueBytes, cfg.Logger)
	s.held = request.NewHolder(request.Config{
		Node: cfg.Node, HoldFor: cfg.HoldFor, HoldMax: cfg.HoldMax, RepliesWithoutLeader: cfg.RepliesWithoutLeader,
		RelaysGets: s.routesGets(),
	}, meta)
	s.watcher = pullwatch.New(pullwatch.Config{
		Enabled: cfg.CollectWorkers != nil, Groups: cfg.Groups, HoldFor: cfg.HoldFor, FeatureLevel: cfg.FeatureLevel,
		ReadIndex: cfg.ReadIndex, PassWorkers: cfg.PassWorkers, Subscribed: cfg.Subscribed, Receivers: cfg.Receivers,
		Meta: meta, Dir: s.dir, Accounts: s.accounts, Scope: s.scope, Log: cfg.Logger,
	})
	clock := request.Clock{Now: cfg.Now, HoldFor: cfg.HoldFor}
	s.buildMetaAPI(clock, read)
	s.buildEngines(clock)

	s.scope.Go(func() { s.quota.Run(s.scope.Ctx) })
	for _, a := range s.accounts.All() {
		if err := s.openAccount(a, hub); err != nil {
			s.Close()
			return nil, fmt.Errorf("account %s: %w", a.Name, err)
		}
	}
	s.scope.Go(s.retryHeld)
	s.scope.Go(func() { s.copies.Run(s.scope.Ctx) })
	s.scope.Go(func() { s.pacer.Run(s.scope.Ctx) })
	s.watcher.Start()
	return s, nil
}

func (s *Server) buildMetaAPI(clock request.Clock, read Reader) {
	cfg := &s.cfg
	s.rules = &metaapi.Rules{
		Node: cfg.Node, Features: cfg.FeatureLevel, CheckSubject: cfg.CheckSubject, CountVoters: cfg.Voters,
		DescribeCluster: cfg.Cluster, StepDowns: cfg.StepDown != nil, Dir: s.dir, Quota: s.quota,
	}
	s.metaAPI = metaapi.New(metaapi.Config{
		Domain: cfg.Domain, Groups: cfg.Groups, HoldFor: cfg.HoldFor, Open: cfg.Open, Full: cfg.Full,
		ReadIndex: cfg.ReadIndex, PeerAPIStats: cfg.PeerAPIStats, LeaderCluster: cfg.LeaderCluster,
		ConfirmAbsent: s.confirmAbsent, Read: read,
		Meta: s.meta, Dir: s.dir, Quota: s.quota, Rules: s.rules,
		Held: s.held, Clock: clock, Scope: s.scope, Log: cfg.Logger,
	})
	s.dir.SetAdmission(s.metaAPI.Admit)
}

func (s *Server) buildEngines(clock request.Clock) {
	cfg := &s.cfg
	s.engines = engine.NewManager(engine.Config{
		Domain: cfg.Domain, Version: cfg.Version, MinAck: cfg.MinAck, QueueBytes: cfg.QueueBytes, HoldFor: cfg.HoldFor,
		Groups: cfg.Groups, MaxLoadedStreams: cfg.MaxLoadedStreams, Plan: cfg.Plan, LimboMax: DefaultLimboMax,
		RelaysGets: s.routesGets(), AgesTrusted: cfg.AgesTrusted, FeatureLevel: cfg.FeatureLevel, Full: cfg.Full,
		Detached: cfg.Detached, Receivers: cfg.Receivers, ReadIndex: cfg.ReadIndex, Resign: cfg.Resign,
		StepDown: cfg.StepDown, AwaitSuccessor: cfg.AwaitSuccessor, Successors: cfg.Successors,
		CollectWorkers: cfg.CollectWorkers, AskReceived: cfg.AskReceived, PauseClient: cfg.PauseClient,
		OnLead: s.attractGets, ObserveTurn: cfg.ObserveTurn, ObservePublish: cfg.ObservePublish,
	}, engine.Parts{
		Meta: s.meta, Dir: s.dir, Quota: s.quota, Accounts: s.accounts, Held: s.held, Clock: clock, Rules: s.rules,
		MetaAPI: s.metaAPI, Watcher: s.watcher, Copies: s.copies, Pacer: s.pacer, Scope: s.scope, Log: cfg.Logger,
	})
}

// Quotas are the JetStream limits of the accounts and of the server. Note that a byte limit of 0 allows nothing.
type Quotas = quota.Limits

// SetQuotas replaces Config.Quotas. Streams, consumers and messages that exceed the new limits are kept.
func (s *Server) SetQuotas(q *Quotas) { s.quota.SetLimits(q) }

// Close stops the server. All calls of Lead must have returned.
func (s *Server) Close() {
	s.engines.Wait()
	s.accounts.CloseConns() // no more requests arrive
	s.scope.Close()         // the tasks can still send their replies
	s.accounts.CloseLinks()
}
