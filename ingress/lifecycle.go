package ingress

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/consumer"
	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// metaCall answers what belongs to the leader of group 0.
func (s *Server) metaCall(c *request.Call) {
	ctx, cancel := context.WithTimeout(s.scope.Ctx, s.cfg.HoldFor)
	defer cancel()
	if c.Req.Verb == jsapi.VerbDirectGet && c.Group != 0 {
		s.confirmAbsent(ctx, c)
		return
	}
	ac := s.held.Fenced(c, s.leadsMeta)
	if !c.Account.JetStream && c.Req.Verb != jsapi.VerbUnknown {
		ac.Error(jsapi.NewError(jsapi.CodeNotEnabledForAccount))
		return
	}
	if bad := s.precheck(ac, 0); bad != nil {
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
	case jsapi.VerbStreamCreate:
		s.createStream(ctx, c, ac)
	case jsapi.VerbStreamUpdate:
		if _, e := api.PrepareUpdate(ac, nil, s.accountEnv(c.Account.Name, 0)); e != nil {
			ac.Error(e)
		}
	default:
		s.absent(ac)
	}
}

// absent answers a call about a stream that is not there.
func (s *Server) absent(ac *api.Call) {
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

func (s *Server) leadsMeta() error {
	if !s.meta.Leading() {
		return record.ErrNotLeader
	}
	return nil
}

func (s *Server) streamEnv(group uint32) *jsapi.StreamEnv {
	env := &jsapi.StreamEnv{MaxVoters: 1, CheckSubject: s.cfg.CheckSubject}
	if s.cfg.Voters != nil {
		env.MaxVoters = max(s.cfg.Voters(group), 1)
	}
	return env
}

// createStream reserves name and subjects; the leader of the group stores the
// stream and answers. A stream that lives by then is answered by its group.
func (s *Server) createStream(ctx context.Context, c *request.Call, ac *api.Call) {
	group := s.dir.Emptiest(s.cfg.Groups)
	cfg, e := api.PrepareCreate(ac, s.createEnv(c.Account.Name, group))
	if e != nil {
		ac.Error(e)
		return
	}
	if s.cfg.Open != nil && !s.cfg.Open() {
		ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
		return
	}
	if e := s.checkFeatures(cfg); e != nil {
		ac.Error(e)
		return
	}
	if s.cfg.Full != nil && s.cfg.Full() {
		ac.Error(jsapi.ErrLowDiskSpace())
		return
	}
	if e := s.checkNew(c.Account.Name, group, cfg); e != nil {
		ac.Error(e)
		return
	}
	row := record.StreamRow{
		Group: group, Account: c.Account.Name, Name: cfg.Name, Subjects: cfg.Subjects,
		Request: &record.Request{
			Subject: c.Msg.Subject, Reply: c.Msg.Reply, Body: encodeConfig(cfg),
			Deadline: s.clock.Deadline(time.Now()),
		},
	}
	err := retryAdmission(ctx, func() error { return s.dir.Reserve(ctx, row, partnerOf(cfg)) })
	switch {
	case err == nil:
		return // the group's leader answers
	case errors.Is(err, directory.ErrNameTaken):
		s.waitSettled(ctx, c, ac)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		if !s.reserved(&row) {
			ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
		}
	default:
		var je *jsapi.Error
		if !errors.As(err, &je) {
			s.log.Error("cannot reserve the name and subjects of a new stream",
				zap.String("stream", cfg.Name), zap.Error(err))
			je = jsapi.NewError(jsapi.CodeClusterNotAvail)
		}
		ac.Error(je)
	}
}

// checkNew rejects what only a stream of an earlier release may have.
func (s *Server) checkNew(account string, group uint32, cfg *jsapi.StreamConfig) *jsapi.Error {
	if _, known := s.dir.Row(account, cfg.Name); known != 0 {
		return nil
	}
	if cfg.FirstSeq > jsapi.MaxFirstSeq {
		return jsapi.ErrInvalidConfig(fmt.Sprintf("first sequence can not be larger than %d", uint64(jsapi.MaxFirstSeq)))
	}
	return s.checkPlacement(group, nil, cfg.Placement)
}

// reserved says that a row holds the request of want: whoever leads its group answers.
func (s *Server) reserved(want *record.StreamRow) bool {
	row, version := s.dir.Row(want.Account, want.Name)
	return version != 0 && row.Request != nil && row.Request.Reply == want.Request.Reply
}

// waitSettled waits until the row of a name is live or gone, then judges the create
// again. The group's leader, which may be another node, was not asked: the answer
// comes from this node's replica.
func (s *Server) waitSettled(ctx context.Context, c *request.Call, ac *api.Call) {
	for {
		changed := s.meta.Changed()
		row, version := s.dir.Row(c.Account.Name, c.Req.Stream)
		switch {
		case version == 0:
			s.createStream(ctx, c, ac)
			return
		case row.Phase == record.StreamLive:
			s.createdBefore(ctx, ac, row)
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
			return
		}
	}
}

// createdBefore answers a create of a stream that lives, from this node's replica of its group.
func (s *Server) createdBefore(ctx context.Context, ac *api.Call, row record.StreamRow) {
	err := s.caughtUp(ctx, []record.StreamRow{row})
	var v *api.View
	if err == nil {
		v, err = s.stored(row)
	}
	if err != nil {
		ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
		return
	}
	v.Cluster = s.clusters(ctx, row)[row.Group]
	s.answerCreate(ac, v, &row, time.Now().UTC())
}

// answerCreate answers a STREAM.CREATE of a name that lives: the same configuration
// is a success, another one is not.
func (s *Server) answerCreate(ac *api.Call, v *api.View, row *record.StreamRow, now time.Time) {
	env := s.accountEnv(row.Account, row.Group)
	env.StoredMetadata = v.Config.Metadata
	cfg, bad := api.PrepareCreate(ac, env)
	if bad == nil && !jsapi.StreamConfigEqual(cfg, v.Config) {
		bad = jsapi.NewError(jsapi.CodeStreamNameExist)
	}
	if bad != nil {
		ac.Error(bad)
		return
	}
	info := v.Info(now)
	info.Domain, info.Cluster = "", clustered(info.Cluster)
	ac.Answer(jsapi.StreamCreateResponse{
		Response: jsapi.NewResponse(ac.Req.Verb), StreamInfo: info, DidCreate: true,
	})
}

func encodeConfig(cfg *jsapi.StreamConfig) []byte {
	b, err := json.Marshal(cfg)
	if err != nil {
		panic("validated stream configuration: " + err.Error())
	}
	return b
}
