package gateway

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/natspool"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/signedlink"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const maxTenantToken = 16

// serveEnqueue returns no error once the job is stored.
func (x *exchange) serveEnqueue(ctx context.Context) error {
	job, err := x.readNewJob()
	if err != nil {
		return err
	}
	stored := x.session.Enqueue(job)
	if stored.Err != nil {
		return x.explainRejection(stored.Err)
	}
	x.releaseBody()
	x.pin.Set(stored.QueueID)
	x.queue, x.job = stored.Queue, jsapi.JobRef{Seq: stored.Seq, Follow: true}
	view, status := &jobView{Seq: stored.Seq}, http.StatusAccepted
	if x.wait > 0 {
		view = x.awaitStoredJob(ctx)
	}
	view.Duplicate = new(stored.Duplicate)
	if view.State.Final() {
		status = http.StatusOK
	} else if x.link == nil {
		location := signedlink.PathPrefix + url.PathEscape(x.queue) + "/jobs/" + strconv.FormatUint(view.Seq, 10)
		x.writer.Header().Set("Location", location)
	}
	x.replyStored(status, view, stored.Duplicate)
	return nil
}

func (x *exchange) readNewJob() (job *natspool.Job, err error) {
	job = &natspool.Job{Queue: x.queue, Task: x.name, Tenant: x.tenant, Payload: x.body}
	if !jsapi.ValidLiteral(job.Task) {
		return nil, invalid("a task's name has no spaces or wildcards, and dots only between words")
	}
	if x.isBodyDeclaredAsJSON() && len(x.body) > 0 && !isJSON(x.body) {
		return nil, x.unreadableBody("the body is not JSON in UTF-8; correct it, or send another Content-Type")
	}
	if text := x.option(headerTenantToken); text != "" {
		job.TenantToken, err = strconv.Atoi(text)
		if err != nil || job.TenantToken < 2 || job.TenantToken > maxTenantToken {
			return nil, invalid("%s must be a number from 2 to %d", headerTenantToken, maxTenantToken)
		}
	}
	job.Headers, err = x.jobHeaders()
	if err == nil && (x.query.Has("body_field") || x.query.Has("time_field")) {
		job.Payload, err = x.wrapBody(x.query.Get("body_field"), x.query.Get("time_field"))
	}
	return job, err
}

// wrapBody returns an object with the body and the time of its arrival, from which a handler can check a signature.
func (x *exchange) wrapBody(bodyField, timeField string) ([]byte, error) {
	if bodyField == "" || bodyField == timeField {
		return nil, invalid("time_field needs the parameter body_field, with another name")
	}
	if !utf8.Valid(x.body) {
		return nil, invalid("with body_field, the body must be UTF-8")
	}
	fields := map[string]any{bodyField: string(x.body)}
	if timeField != "" {
		fields[timeField] = time.Now().Unix()
	}
	var object bytes.Buffer
	encoder := json.NewEncoder(&object)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(fields)
	return bytes.TrimSpace(object.Bytes()), cmp.Or(err, x.holdBodyBytes(x.bodyClaim.Amount()+int64(object.Cap())))
}

func (x *exchange) explainRejection(err error) error {
	if p := problemOf(err); p.Reason == "tenant_required" && x.tenant != "" {
		p.Detail = "the queue has a tenant token, which this user may not read; send its position in " + headerTenantToken
		return p
	}
	return err
}

// awaitStoredJob turns a failure to wait into a warning.
func (x *exchange) awaitStoredJob(ctx context.Context) *jobView {
	var view *jobView
	err := x.becomeFollower()
	if err == nil {
		view, err = x.awaitJob(ctx)
	}
	if err != nil {
		return &jobView{Seq: x.job.Seq, Warning: "the job is stored, but the wait has failed: " + err.Error()}
	}
	return view
}
