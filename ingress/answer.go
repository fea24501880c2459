package ingress

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// api answers an API request about a live stream of this group.
func (e *engine) api(c *request.Call) {
	switch {
	case e.awaitUnacked(c):
	case c.Req.Verb == jsapi.VerbDirectGet:
		e.directGet(c)
	default:
		e.jsonCall(c)
	}
}

// jsonCall is api for the requests whose reply is JSON.
func (e *engine) jsonCall(c *request.Call) {
	if !e.mayExecute(c) {
		e.srv.held.Hold(c)
		return
	}
	ac := e.srv.held.Fenced(c, e.Term.Check)
	e.reads.meter(c, ac)
	ac.Resubmit = func() bool { return e.ctx.Err() != nil && e.srv.held.HoldIfYoung(c) }
	if bad := e.srv.precheck(ac, e.group); bad != nil {
		ac.Error(bad)
		return
	}
	st := e.live(c)
	switch {
	case st != nil:
		if !e.await(st, &event{kind: evAPI, call: c}) && !e.awaitInterest(st, c) {
			e.streamCall(st, c, ac)
		}
	case e.Planner.Err() != nil: // it can not be read here; the next leader can
		e.srv.held.Hold(c)
	case c.Req.Verb == jsapi.VerbStreamCreate:
		e.srv.metaTask(c) // it is being deleted, and the leader of group 0 took it for live, too
	default:
		e.srv.absent(ac)
	}
}

// streamCall answers an API request about a loaded stream.
func (e *engine) streamCall(st *stream, c *request.Call, ac *api.Call) {
	switch c.Req.Verb {
	case jsapi.VerbStreamCreate:
		e.srv.answerCreate(ac, e.view(st), &st.Row, e.Wall())
	case jsapi.VerbStreamUpdate:
		e.updateStream(st, c, ac)
	case jsapi.VerbStreamDelete:
		e.deleteStream(st, c, ac)
	case jsapi.VerbStreamInfo:
		e.streamInfo(st, ac)
	case jsapi.VerbStreamMsgGet:
		api.Get(ac, st.Plan())
	case jsapi.VerbStreamMsgDelete:
		if op := api.NewMsgDelete(ac, st.lookup); op != nil {
			st.SubmitCall(op, ac)
		}
	case jsapi.VerbStreamPurge:
		e.purge(st, c, ac)
	case jsapi.VerbStreamRedrive:
		e.redrive(st, c, ac)
	case jsapi.VerbStreamRelease:
		st.consumers.Release(ac)
	case jsapi.VerbStreamImport:
		e.importStream(st, ac)
	default:
		e.otherCall(st, ac)
	}
}

// otherCall answers the calls about the consumers and the leader of a stream.
func (e *engine) otherCall(st *stream, ac *api.Call) {
	if st.consumers.Call(ac) {
		return
	}
	switch ac.Req.Verb {
	case jsapi.VerbStreamLeaderStepdown, jsapi.VerbConsumerLeaderStepdown:
		e.stepDown(st, ac)
	default:
	}
}

func (e *engine) purge(st *stream, c *request.Call, ac *api.Call) {
	env := st.purgeEnv()
	env.Reply, env.Deadline = c.Msg.Reply, e.srv.clock.Deadline(c.At)
	if op := api.NewPurge(ac, env); op != nil {
		st.SubmitCall(op, ac)
	}
}

// live returns the stream that a call names, loaded or loading, nil if it does not live. The directory
// may know it before this engine has looked.
func (e *engine) live(c *request.Call) *stream {
	for range 2 {
		st := e.byName[directory.Key{Account: c.Account.Name, Name: c.Req.Stream}]
		if st != nil && !st.Gone && st.Row.Phase == record.StreamLive && (e.load(st) || st.loading != nil) {
			return st
		}
		e.syncDirectory()
	}
	return nil
}

// lookup implements api.Lookup.
func (st *stream) lookup() (*plan.Stream, *jsapi.StreamConfig) {
	if st.Gone {
		return nil, nil
	}
	return st.Plan(), st.Config()
}

// purgeEnv is what the purges of the stream share.
func (st *stream) purgeEnv() api.PurgeEnv {
	return api.PurgeEnv{Find: st.lookup, Again: st.Yield, Hear: st.consumers, Slots: &st.purges}
}

// rollup implements publish.Target.Rollup.
func (st *stream) rollup(subject string, seq uint64, done func()) publish.Rollup { //nolint:ireturn // as the port wants it
	if op := api.NewRollup(st.purgeEnv(), subject, seq, done); op != nil {
		return op
	}
	return nil
}

func (e *engine) view(st *stream) *api.View {
	v := &api.View{
		Config: st.shown.Config, Created: st.Created, State: st.Plan().Applied(), Consumers: st.consumers.Count(),
		Domain: e.srv.cfg.Domain, Version: e.srv.cfg.Version, Cluster: e.srv.cluster(e.group),
	}
	return v
}

// cluster describes who holds a group.
func (s *Server) cluster(group uint32) *jsapi.ClusterInfo {
	if s.cfg.Cluster != nil {
		return s.cfg.Cluster(group)
	}
	return &jsapi.ClusterInfo{Leader: s.cfg.Node}
}

// consumerCluster describes a consumer's group; a node alone shows none, as a
// single JetStream server does.
func (s *Server) consumerCluster(group uint32) *jsapi.ClusterInfo {
	return clustered(s.cluster(group))
}

func (e *engine) streamInfo(st *stream, ac *api.Call) {
	var req jsapi.StreamInfoRequest
	if bad := jsapi.DecodeOptional(ac.Body, &req); bad != nil {
		ac.Error(bad)
		return
	}
	info := e.view(st).Info(e.Wall())
	info.Holdfast = st.ignored.notes()
	ac.AnswerFrom(st.Plan(), func(s *plan.Stream) any {
		info.State = api.State(s.Applied(), info.State.Consumers)
		page := api.Details(s, &req, &info.State)
		return jsapi.StreamInfoResponse{Response: jsapi.NewResponse(ac.Req.Verb), Paged: page, StreamInfo: info}
	})
}

// streamNames answers STREAM.NAMES from the directory.
func (s *Server) streamNames(ac *api.Call, c *request.Call) {
	rows, page, ok := s.listed(ac, c, jsapi.NamesLimit)
	if !ok {
		return
	}
	var names []string
	for _, r := range rows {
		names = append(names, r.Name)
	}
	ac.Answer(jsapi.StreamNamesResponse{Response: jsapi.NewResponse(ac.Req.Verb), Paged: page, Streams: names})
}

// listed returns a page of the live streams of an account that a list request selects.
func (s *Server) listed(ac *api.Call, c *request.Call, limit int) ([]record.StreamRow, jsapi.Paged, bool) {
	req := new(jsapi.StreamListRequest)
	if bad := jsapi.DecodeOptional(ac.Body, req); bad != nil {
		ac.Error(bad)
		return nil, jsapi.Paged{}, false
	}
	var keep func(*record.StreamRow) bool
	if req.Subject != "" {
		keep = func(r *record.StreamRow) bool {
			return slices.ContainsFunc(r.Subjects, func(s string) bool { return jsapi.SubjectsOverlap(s, req.Subject) })
		}
	}
	rows, total := s.dir.Page(c.Account.Name, keep, max(req.Offset, 0), limit)
	page, _, _ := jsapi.Page(total, req.Offset, limit)
	return rows, page, true
}

// caughtUp waits until this replica shows what each group of the rows has applied.
func (s *Server) caughtUp(ctx context.Context, rows []record.StreamRow) error {
	if s.cfg.ReadIndex == nil {
		return nil
	}
	seen := make(map[uint32]bool)
	for _, r := range rows {
		if seen[r.Group] {
			continue
		}
		seen[r.Group] = true
		if err := s.cfg.ReadIndex(ctx, r.Group); err != nil {
			return err
		}
	}
	return nil
}

// streamList answers STREAM.LIST from this node's replicas.
func (s *Server) streamList(ctx context.Context, c *request.Call, ac *api.Call) {
	rows, page, ok := s.listed(ac, c, jsapi.ListLimit)
	if !ok {
		return
	}
	if err := s.caughtUp(ctx, rows); err != nil {
		ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
		return
	}
	resp := jsapi.StreamListResponse{
		Response: jsapi.NewResponse(ac.Req.Verb), Paged: page, Streams: []*jsapi.StreamInfo{},
	}
	clusters := s.clusters(ctx, rows...)
	for _, r := range rows {
		v, err := s.stored(r)
		if err != nil {
			resp.Missing = append(resp.Missing, r.Name)
			continue
		}
		v.Cluster = clusters[r.Group]
		resp.Streams = append(resp.Streams, v.Info(time.Now().UTC()))
	}
	ac.Answer(resp)
}

// stored is a stream as this node's replica of its group has it.
func (s *Server) stored(r record.StreamRow) (*api.View, error) {
	store := s.read(r.Group)
	b, state, err := store.Stream(r.ID)
	if err != nil {
		return nil, err
	}
	d, err := plan.ParseStreamDescription(b)
	if err != nil {
		return nil, err
	}
	v := &api.View{Config: d.Config, Created: d.Created, State: state, Domain: s.cfg.Domain}
	err = store.Consumers(r.ID, func(_ record.ConsumerID, b []byte, _ record.ConsumerState) bool {
		if cd, err := plan.ParseConsumerDescription(b); err == nil && !cd.Config.Direct {
			v.Consumers++
		}
		return true
	})
	return v, err
}
