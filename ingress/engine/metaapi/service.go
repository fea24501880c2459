package metaapi

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Config holds the settings of a Service and the parts that it uses.
type Config struct {
	*ports.Config
	// ConfirmAbsent takes a direct get of an event group whose stream is not in this node's directory.
	ConfirmAbsent func(ctx context.Context, c *request.Call)
	// Request calls the JetStream API of an account; see ingress.Server.Request.
	Request func(ctx context.Context, account, subject string, body []byte) ([]byte, error)
	// Dispatch takes a call of an event group back, once its origins are fetched; see NeedsOrigins.
	Dispatch func(c *request.Call)
	// Read returns this node's replica of a group, or nil.
	Read func(group uint32) plan.Store

	Meta  ports.Meta
	Dir   *directory.Directory
	Quota *quota.Ledger
	Rules *Rules
	Held  *request.Holder
	Clock request.Clock
	Scope *scope.Scope
}

// Service serves the API requests that belong to the metadata leader.
type Service struct {
	cfg   Config
	facts *facts
	used  sync.Map // account name to *usageCache
	// calls and bytes are the number and the size of the calls in progress.
	calls atomic.Int32
	bytes atomic.Int64

	declarations declarations
}

// New returns a service. The caller must make Admit the admission of the directory.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, facts: newFacts()}
}

// Bounds of the calls that the leader of group 0 works on at a time. A single call may be larger.
const (
	maxCalls = 4096
	maxBytes = 32 << 20
)

// Submit works on a call of group 0 on its own goroutine: it waits for commits.
func (s *Service) Submit(c *request.Call) {
	size := int64(c.Msg.Size())
	release := func() {
		s.calls.Add(-1)
		s.bytes.Add(-size)
	}
	// Large calls cannot crowd out small ones.
	if calls, bytes := s.calls.Add(1), s.bytes.Add(size); calls > maxCalls ||
		(bytes-size > maxBytes && size > maxBytes/maxCalls) {
		release()
		c.RejectOverloaded()
		return
	}
	s.cfg.Scope.Go(func() {
		defer release()
		s.handle(c)
	})
}

// handle serves a call as the leader of group 0.
func (s *Service) handle(c *request.Call) {
	ctx, cancel := context.WithTimeout(s.cfg.Scope.Ctx, s.cfg.HoldFor)
	defer cancel()
	if c.Req.Verb == jsapi.VerbDirectGet && c.Group != 0 {
		s.cfg.ConfirmAbsent(ctx, c)
		return
	}
	if c.Group != 0 && s.NeedsOrigins(c) {
		if s.fetchOrigins(ctx, c) != nil {
			c.API().Error(errOriginsUnknown())
			return
		}
		s.cfg.Dispatch(c)
		return
	}
	ac := s.cfg.Held.Fenced(c, s.checkLeading)
	if bad := s.precheck(c, ac); bad != nil {
		ac.Error(bad)
		return
	}
	switch c.Req.Verb {
	case jsapi.VerbInfo:
		s.accountInfo(ctx, c, ac)
	case jsapi.VerbStreamNames:
		s.streamNames(ac, c)
	case jsapi.VerbStreamList:
		s.streamList(ctx, c, ac)
	case jsapi.VerbStreamCreate, jsapi.VerbStreamRestore:
		s.createStream(ctx, c, ac)
	case jsapi.VerbJobDeclare:
		s.declareQueue(ctx, c, ac)
	case jsapi.VerbStreamUpdate:
		if _, e := api.PrepareUpdate(ac, nil, s.cfg.Rules.accountEnv(c.Account.Name, 0)); e != nil {
			ac.Error(e)
		}
	default:
		s.rejectMissing(c.Account.Name, ac)
	}
}

func (s *Service) precheck(c *request.Call, ac *api.Call) *jsapi.Error {
	if !c.Account.JetStream && c.Req.Verb != jsapi.VerbUnknown {
		return jsapi.NewError(jsapi.CodeNotEnabledForAccount)
	}
	return s.cfg.Rules.Precheck(ac, 0)
}

func (s *Service) checkLeading() error {
	if !s.cfg.Meta.Leading() {
		return record.ErrNotLeader
	}
	return nil
}

// RejectMissingStream replies to a call about a stream that does not exist.
func RejectMissingStream(ac *api.Call) {
	switch ac.Req.Verb {
	case jsapi.VerbConsumerUnpin:
		if _, bad := consumer.DecodeUnpin(ac); bad != nil {
			ac.Error(bad)
			return
		}
	case jsapi.VerbConsumerCreate, jsapi.VerbConsumerDurableCreate:
		if _, bad := consumer.DecodeCreate(ac); bad != nil {
			ac.Error(bad)
			return
		}
	default:
	}
	ac.Error(jsapi.NewError(jsapi.CodeStreamNotFound))
}
