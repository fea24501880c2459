package ingress

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// stepDown answers LEADER.STEPDOWN of a stream or a consumer. Both move the whole group.
func (e *engine) stepDown(st *stream, ac *api.Call) {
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
	s := e.srv
	s.scope.Go(func() {
		defer func() { <-e.stepDowns }()
		if err := s.cfg.StepDown(s.scope.Ctx, e.group, to.Preferred); err != nil {
			ac.Error(jsapi.WithText(jsapi.CodeClusterNotAvail, "leadership was not transferred: "+err.Error()))
			return
		}
		ac.Answer(jsapi.SuccessResponse{Response: jsapi.NewResponse(ac.Req.Verb), Success: true})
	})
}

// maxStepDowns bounds the step-downs of one group that are in progress.
const maxStepDowns = 64
