package gateway

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// serveAsks returns one page of a queue's open asks.
func (x *exchange) serveAsks(ctx context.Context) (err error) {
	request := jsapi.JobListRequest{View: jsapi.JobViewAsks, Tenant: x.tenant, Limit: jsapi.MaxJobListLimit}
	if x.query.Has("from") {
		request.From, err = strconv.ParseUint(x.query.Get("from"), 10, 64)
		if err != nil {
			return invalid("from must be the number that an earlier page has as next")
		}
	}
	data, err := x.session.Read(ctx, jsapi.VerbJobList, x.queue, request)
	if err != nil {
		return err
	}
	if size := int64(len(data)); size > smallBytes && !x.replyClaim.Take(size) {
		return overloaded("the gateway's memory for large replies is in use")
	}
	var reply jsapi.JobListResponse
	if err := json.Unmarshal(data, &reply); err != nil {
		return err
	}
	x.replyJSON(http.StatusOK, jobclient.AsksOf(&reply))
	return nil
}

func (x *exchange) serveAnswer(context.Context) error {
	if !x.query.Has("value") && (x.ignoresBody() || len(x.body) == 0) {
		return invalid("an answer needs a value; send JSON as the body, or add the parameter value")
	}
	return x.sendValue(jsapi.JobSignalRequest{JobRef: jsapi.JobRef{Tenant: x.tenant}, Ask: x.name}, "")
}
