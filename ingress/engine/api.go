package engine

import (
	"bytes"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/accounts/trail"
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/metaapi"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Offer queues an API request about a live stream of the engine's group. It may be called from any goroutine.
func (e *Engine) Offer(c *request.Call) {
	switch e.events.offer(event{kind: evAPI, call: c}, len(c.Msg.Data)+plan.EventOverhead) {
	case full:
		c.RejectOverloaded()
	case closed:
		e.mgr.Held.Hold(c)
	case taken:
	}
}

// handleCall serves an API request about a live stream of this group.
func (e *Engine) handleCall(c *request.Call) {
	switch {
	case e.transit.intercept(c), e.deferBehindUnacked(c):
	case c.Req.Verb == jsapi.VerbDirectGet:
		e.handleDirectGet(c)
	default:
		e.handleJSONCall(c)
	}
}

// handleJSONCall serves the requests whose reply is JSON, which is all but direct gets.
func (e *Engine) handleJSONCall(c *request.Call) {
	if !e.mayExecute(c) {
		e.mgr.Held.Hold(c)
		return
	}
	ac := e.mgr.Held.Fenced(c, e.Term.Check)
	e.reads.paceReply(c, ac)
	ac.Resubmit = func() bool { return e.ctx.Err() != nil && e.mgr.Held.HoldIfYoung(c) }
	if bad := e.mgr.Rules.Precheck(ac, e.group); bad != nil {
		ac.Error(bad)
		return
	}
	st := e.liveStream(c)
	switch {
	case st != nil && st.quarantined != "":
		st.handleQuarantinedCall(c, ac)
	case st != nil:
		if !e.deferUntilLoaded(st, &event{kind: evAPI, call: c}) && !e.deferForInterest(st, c) {
			e.handleStreamCall(st, c, ac)
		}
	case e.Planner.Err() != nil, e.transit.isElsewhere(c): // leave the request to the next leader or the new owner
		e.mgr.Held.Hold(c)
	case c.Req.Verb == jsapi.VerbStreamCreate, c.Req.Verb == jsapi.VerbStreamRestore, c.Req.Verb == jsapi.VerbJobDeclare:
		e.mgr.MetaAPI.Submit(c) // the stream is being deleted, but the metadata leader saw it as live and did not reply
	default:
		metaapi.RejectMissingStream(ac)
	}
}

// handleStreamCall serves an API request about a loaded stream.
//
//nolint:cyclop // one case per verb
func (e *Engine) handleStreamCall(st *stream, c *request.Call, ac *api.Call) {
	if bad := st.Target.Lineage.Check(ac.Header); bad != nil {
		ac.Error(bad)
		return
	}
	if st.queue != nil && readsDeadLetters(ac) && e.deferForDeadLetters(st, c) {
		return
	}
	if trail.Covers(c.Req.Verb, ac.Body) {
		c.Target = trailTarget(st, c.Req.Consumer)
	}
	switch c.Req.Verb {
	case jsapi.VerbStreamCreate:
		e.mgr.Rules.AnswerCreate(ac, st.view(), &st.Row, e.Wall())
	case jsapi.VerbStreamUpdate:
		e.updateStream(st, c, ac)
	case jsapi.VerbStreamDelete:
		e.deleteStream(st, c, ac)
	case jsapi.VerbStreamInfo:
		st.answerInfo(ac)
	case jsapi.VerbStreamMsgGet:
		api.Get(ac, st.Plan())
	case jsapi.VerbStreamMsgDelete:
		if op := api.NewMsgDelete(ac, st.lookup); op != nil {
			st.SubmitCall(op, ac)
		}
	case jsapi.VerbStreamPurge:
		st.handlePurge(c, ac)
	case jsapi.VerbStreamRedrive:
		e.redriveDeadLetters(st, c, ac)
	case jsapi.VerbJobSearch:
		jobqueue.Search(&st.Stream, st.queue, ac)
	case jsapi.VerbJobConfigure:
		e.configureQueue(st, ac)
	case jsapi.VerbJobStats:
		e.answerJobStats(st, ac)
	case jsapi.VerbStreamRelease, jsapi.VerbJobWorkers, jsapi.VerbJobSignal, jsapi.VerbJobSchedule, jsapi.VerbJobResults,
		jsapi.VerbJobList, jsapi.VerbJobCancel, jsapi.VerbJobRun, jsapi.VerbJobFinish,
		jsapi.VerbJobBulk, jsapi.VerbJobForget, jsapi.VerbJobSkip, jsapi.VerbJobInfo, jsapi.VerbJobErase, jsapi.VerbJobUndo:
		st.queue.Call(ac, time.Since(c.At))
	case jsapi.VerbStreamSnapshot:
		st.handleSnapshot(ac)
	case jsapi.VerbStreamRestore:
		e.mgr.Rules.RejectRestore(ac, &st.Row)
	case jsapi.VerbStreamImport:
		st.handleImport(ac)
	default:
		e.handleConsumerCall(st, ac)
	}
}

// readsDeadLetters reports whether a JOB request may need the queue's dead-letter stream.
func readsDeadLetters(ac *api.Call) bool {
	switch ac.Req.Verb {
	case jsapi.VerbJobInfo:
		has := func(field string) bool { return bytes.Contains(ac.Body, []byte(field)) }
		return has(`"journal_from"`) || has(`"output_after"`) || has(`"data"`)
	case jsapi.VerbJobList, jsapi.VerbJobSearch, jsapi.VerbJobBulk:
		return bytes.Contains(ac.Body, []byte(`"ended"`)) || bytes.Contains(ac.Body, []byte(`"summary"`))
	case jsapi.VerbJobFinish:
		return bytes.Contains(ac.Body, []byte(`"replace"`))
	default:
		return ac.Req.Verb == jsapi.VerbJobSkip || ac.Req.Verb == jsapi.VerbJobErase
	}
}

// handleConsumerCall serves the requests about a stream's consumers, and step-downs.
func (e *Engine) handleConsumerCall(st *stream, ac *api.Call) {
	if st.consumers.Call(ac) {
		return
	}
	switch ac.Req.Verb {
	case jsapi.VerbStreamLeaderStepdown, jsapi.VerbConsumerLeaderStepdown:
		e.stepDown(st, ac)
	default:
	}
}

func (st *stream) handlePurge(c *request.Call, ac *api.Call) {
	env := st.purgeEnv()
	env.Reply, env.Deadline = c.Msg.Reply, st.e.mgr.Clock.Deadline(c.At)
	if op := api.NewPurge(ac, env); op != nil {
		st.SubmitCall(op, ac)
	}
}

// liveStream returns the stream that a call names, loaded, loading or quarantined, or nil if it is not live. It syncs the
// directory before it returns nil, because the stream may be new.
func (e *Engine) liveStream(c *request.Call) *stream {
	for range 2 {
		st := e.byName[directory.Key{Account: c.Account.Name, Name: c.Req.Stream}]
		live := st != nil && !st.Gone && st.Row.Phase == record.StreamLive
		if live && (e.loadStream(st) || st.loading != nil || st.quarantined != "") {
			return st
		}
		e.syncDirectory()
	}
	return nil
}

func (st *stream) answerInfo(ac *api.Call) {
	var req jsapi.StreamInfoRequest
	if bad := jsapi.DecodeOptional(ac.Body, &req); bad != nil {
		ac.Error(bad)
		return
	}
	info := st.view().Info(st.e.Wall())
	info.Holdfast = st.e.Quota.Annotate(st.notes(), st.Row.Account, &info.Config)
	info.Alternates = st.alternates(info.Cluster)
	info.ClockOffset = time.Duration(st.e.Clock.Timeline().Ahead())
	ac.AnswerFrom(st.Plan(), func(s *plan.Stream) any {
		info.State = api.State(s.Applied(), info.State.Consumers)
		page := api.Details(s, &req, &info.State)
		return jsapi.StreamInfoResponse{Response: jsapi.NewResponse(ac.Req.Verb), Paged: page, StreamInfo: info}
	})
}

// runCallInBackground runs f for an API call on another goroutine. The call counts in the group's budget until f returns.
// If the budget is used up, it rejects the call and returns false.
func (e *Engine) runCallInBackground(ac *api.Call, f func()) bool {
	size := len(ac.Body) + plan.EventOverhead
	if !e.Planner.Admit(size) {
		ac.Error(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		return false
	}
	ac.Fence = nil // the reply depends only on applied state
	e.tasks.Go(func() {
		f()
		e.events.push(event{kind: evRun, fn: func(e *Engine) { e.Planner.Release(size) }})
	})
	return true
}

// stepDown serves LEADER.STEPDOWN of a stream or a consumer. Both transfer the leadership of the whole group.
func (e *Engine) stepDown(st *stream, ac *api.Call) {
	var req jsapi.StepdownRequest
	if bad := jsapi.DecodeOptional(ac.Body, &req); bad != nil {
		ac.Error(bad)
		return
	}
	if ac.Req.Consumer != "" && !st.consumers.Has(ac.Req.Consumer) {
		ac.Error(jsapi.NewError(jsapi.CodeConsumerNotFound))
		return
	}
	var to jsapi.Placement
	if req.Placement != nil {
		to = *req.Placement
	}
	if to.Cluster != "" || len(to.Tags) > 0 {
		ac.Error(jsapi.WithText(jsapi.CodeBadRequest,
			"placement by cluster or tags is not supported by Holdfast; name a node in placement.preferred"))
		return
	}
	ac.Fence = nil // the reply follows the end of the term
	if len(e.stepDowns) == cap(e.stepDowns) {
		ac.Error(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		return
	}
	e.stepDowns <- struct{}{}
	mgr := e.mgr
	mgr.Scope.Go(func() {
		defer func() { <-e.stepDowns }()
		if err := mgr.cfg.StepDown(mgr.Scope.Ctx, e.group, to.Preferred); err != nil {
			ac.Error(jsapi.WithText(jsapi.CodeClusterNotAvail, "leadership was not transferred: "+err.Error()))
			return
		}
		ac.Answer(jsapi.SuccessResponse{Response: jsapi.NewResponse(ac.Req.Verb), Success: true})
	})
}

// maxStepDowns bounds the step-downs of one group that are in progress.
const maxStepDowns = 64
