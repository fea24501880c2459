package ingress

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
	"github.com/holdfast-mq/holdfast/ingress/internal/metaapi"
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
	if bad := e.srv.rules.Precheck(ac, e.group); bad != nil {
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
		e.srv.metaAPI.Submit(c) // it is being deleted, and the leader of group 0 took it for live, too
	default:
		metaapi.RejectMissingStream(ac)
	}
}

// streamCall answers an API request about a loaded stream.
func (e *engine) streamCall(st *stream, c *request.Call, ac *api.Call) {
	switch c.Req.Verb {
	case jsapi.VerbStreamCreate:
		e.srv.rules.AnswerCreate(ac, e.view(st), &st.Row, e.Wall())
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
		Domain: e.srv.cfg.Domain, Version: e.srv.cfg.Version, Cluster: e.srv.rules.Cluster(e.group),
	}
	return v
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
