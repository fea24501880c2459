package metaapi

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/streamcopy"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// createStream reserves the name and subjects. The group's leader then stores the stream and replies.
func (s *Service) createStream(ctx context.Context, c *request.Call, ac *api.Call) {
	s.awaitOpeningGroups(ctx)
	groups := s.CandidateGroups()
	if len(groups) == 0 {
		ac.Error(jsapi.WithText(jsapi.CodeClusterNotAvail, "no group takes new streams now; retry"))
		return
	}
	if s.fetchOrigins(ctx, c) != nil {
		ac.Error(errOriginsUnknown())
		return
	}
	cfg, e := s.checkCreate(ctx, c.Account.Name, groups[0], ac)
	if e != nil {
		ac.Error(e)
		return
	}
	group, release := s.cfg.Dir.Claim(directory.Key{Account: c.Account.Name, Name: cfg.Name}, partnersOf(cfg), groups)
	partner, e := s.checkGroup(c.Account.Name, group, cfg)
	if e != nil {
		release(false)
		ac.Error(e)
		return
	}
	row := record.StreamRow{
		Group: group, Account: c.Account.Name, Name: cfg.Name, Subjects: cfg.Subjects,
		Request: &record.Request{
			Subject: c.Msg.Subject, Reply: c.Msg.Reply, Body: jsapi.MustMarshal(cfg),
			Deadline: s.cfg.Clock.Deadline(time.Now()),
		},
	}
	err := retryAdmission(ctx, func() error { return s.cfg.Dir.Reserve(ctx, row, partner) })
	release(err == nil)
	switch {
	case err == nil:
		return // the group's leader answers
	case errors.Is(err, directory.ErrNameTaken):
		s.awaitLiveOrGone(ctx, c, ac)
	case errors.Is(err, directory.ErrGroupClosed):
		s.createStream(ctx, c, ac)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		if !s.isReserved(&row) {
			ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
		}
	default:
		je, ok := errors.AsType[*jsapi.Error](err)
		if !ok {
			s.cfg.Logger.Error("cannot reserve the name and subjects of a new stream",
				zap.String("stream", cfg.Name), zap.Error(err))
			je = jsapi.NewError(jsapi.CodeClusterNotAvail)
		}
		ac.Error(je)
	}
}

// awaitOpeningGroups gives the groups that are about to open some time to do so.
func (s *Service) awaitOpeningGroups(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.HoldFor/2)
	defer cancel()
	for changed := s.cfg.Meta.Changed(); s.cfg.GroupsOpening(); changed = s.cfg.Meta.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// CandidateGroups returns the open groups. It avoids those that are full or have no leader.
func (s *Service) CandidateGroups() []uint32 {
	l := s.cfg.Layout()
	groups := l.Open
	avoid := func(unfit func(uint32) bool) {
		if fit := slices.DeleteFunc(slices.Clone(groups), unfit); len(fit) > 0 {
			groups = fit
		}
	}
	if l.Placed {
		avoid(s.cfg.GroupFull)
		avoid(func(g uint32) bool {
			leader, _ := s.cfg.Meta.GroupLeader(g)
			return leader == ""
		})
	}
	return groups
}

// checkCreate validates a create, and returns the configuration to store. group is any that might take the stream.
func (s *Service) checkCreate(
	ctx context.Context, account string, group uint32, ac *api.Call,
) (cfg *jsapi.StreamConfig, bad *jsapi.Error) {
	rules := s.cfg.Rules
	env := rules.createEnv(account, group)
	env.Lookup = s.currentLookup(ctx, account)
	cfg, bad = prepareNew(ac, env)
	if bad != nil {
		return nil, bad
	}
	if !s.cfg.Open() {
		return nil, jsapi.NewError(jsapi.CodeClusterNotAvail)
	}
	return cfg, nil
}

// checkGroup checks that a group can take a new stream. It returns the stream whose group the new one must join.
func (s *Service) checkGroup(account string, group uint32, cfg *jsapi.StreamConfig) (partner string, bad *jsapi.Error) {
	if s.cfg.GroupFull(group) {
		return "", jsapi.ErrLowDiskSpace()
	}
	partner, bad = s.cfg.Rules.partnerOf(account, cfg)
	return partner, cmp.Or(s.cfg.Rules.checkNewStream(account, group, cfg), bad)
}

// isReserved reports whether the stream's row holds the request of want, in which case the group's leader replies.
func (s *Service) isReserved(want *record.StreamRow) bool {
	row, version := s.cfg.Dir.Row(want.Account, want.Name)
	return version != 0 && row.Request != nil && row.Request.Reply == want.Request.Reply
}

// awaitLiveOrGone waits until the row of a name is live or gone, then checks the create again. The group's leader did not
// take the request, so this node replies.
func (s *Service) awaitLiveOrGone(ctx context.Context, c *request.Call, ac *api.Call) {
	for {
		changed := s.cfg.Meta.Changed()
		row, version := s.cfg.Dir.Row(c.Account.Name, c.Req.Stream)
		switch {
		case version == 0:
			s.createStream(ctx, c, ac)
			return
		case streamcopy.IsRestore(&row):
			ac.Error(errRestoring(c.Req.Verb))
			return
		case row.Phase == record.StreamLive && c.Req.Verb == jsapi.VerbStreamRestore:
			s.cfg.Rules.RejectRestore(ac, &row)
			return
		case row.Phase == record.StreamLive:
			s.answerExisting(ctx, ac, row)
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

// answerExisting replies to a create of an existing stream.
func (s *Service) answerExisting(ctx context.Context, ac *api.Call, row record.StreamRow) {
	streams, err := s.currentStreams(ctx, []record.StreamRow{row})
	var v *api.View
	if err == nil {
		v, err = s.view(streams[row.ID])
	}
	if err != nil {
		ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
		return
	}
	v.Cluster = s.leaderClusters(ctx, row)[row.Group]
	s.cfg.Rules.AnswerCreate(ac, v, &row, time.Now().UTC())
}

// errUpdating means that another update of the stream's subjects is in progress.
var errUpdating = errors.New("subjects are being updated")

// ReserveUpdate puts the request of an update and its subjects into the stream's row.
func (s *Service) ReserveUpdate(
	ctx context.Context, row record.StreamRow, cfg *jsapi.StreamConfig, c *request.Call, ac *api.Call,
) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.HoldFor)
	defer cancel()
	row.Request = &record.Request{
		Subject: c.Msg.Subject, Reply: c.Msg.Reply, Body: jsapi.MustMarshal(cfg),
		Deadline: s.cfg.Clock.Deadline(time.Now()),
	}
	reserve := func(r *record.StreamRow) (*record.StreamRow, error) {
		switch {
		case r.Phase != record.StreamLive:
			return nil, jsapi.NewError(jsapi.CodeStreamNotFound)
		case r.Request != nil:
			return nil, errUpdating
		}
		if other := s.cfg.Dir.Overlap(row.Account, row.Name, cfg.Subjects); other != "" {
			return nil, jsapi.ErrSubjectOverlap(other)
		}
		next := *r
		next.Request = row.Request
		next.Subjects = slices.Clone(r.Subjects)
		old := slices.Sorted(slices.Values(r.Subjects))
		for _, subject := range cfg.Subjects {
			if _, found := slices.BinarySearch(old, subject); !found {
				next.Subjects = append(next.Subjects, subject)
			}
		}
		return &next, nil
	}
	for {
		changed := s.cfg.Meta.Changed()
		err := retryAdmission(ctx, func() error { return s.cfg.Dir.ChangeAlone(ctx, row, reserve) })
		var je *jsapi.Error
		switch {
		case err == nil:
			return // the group's leader finishes the update
		case errors.As(err, &je):
			ac.Error(je)
			return
		case !errors.Is(err, errUpdating):
			if !s.isReserved(&row) {
				ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
			}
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
