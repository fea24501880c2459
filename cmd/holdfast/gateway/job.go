package gateway

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/natspool"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// pollTime is how long one request waits at the server. A request that a leader change loses costs that much time.
const pollTime = 5 * time.Second

func (x *exchange) readJob(ctx context.Context, ref jsapi.JobRef, wait time.Duration) (*jsapi.JobInfo, error) {
	job := new(jsapi.JobInfo)
	err := x.readInfo(ctx, wait, func(wait string) any { return jsapi.JobInfoRequest{JobRef: ref, Wait: wait} }, job)
	return job, err
}

// awaitJob returns the job when it has ended, the wait is over, or the gateway shuts down.
func (x *exchange) awaitJob(ctx context.Context) (*jobView, error) {
	waiting, release := x.waitContext(ctx)
	defer release()
	for end := time.Now().Add(x.wait); ; {
		job, err := x.readJob(waiting, x.job, min(pollTime, time.Until(end).Round(time.Millisecond)))
		if err != nil && waiting.Err() != nil {
			job, err = x.readJob(ctx, x.job, 0)
		}
		isOver := waiting.Err() != nil || time.Until(end) < time.Millisecond
		switch {
		case natspool.IsTemporary(err) && !isOver && !x.session.HasEnded():
		case err != nil:
			return nil, err
		case x.wait == 0:
			return x.viewOf(job), nil
		case job.State.Final(), isOver:
			return x.viewOf(job), x.checkQueueAge() // the queue may have been replaced meanwhile
		default:
			x.job = jsapi.JobRef{Seq: job.Seq, Follow: true}
		}
	}
}

func (x *exchange) serveJob(ctx context.Context) error {
	view, err := x.awaitJob(ctx)
	if err == nil {
		x.replyJSON(http.StatusOK, view)
	}
	return err
}

func (x *exchange) serveCancel(context.Context) error {
	var job jsapi.JobInfo
	err := x.session.Change(jsapi.VerbJobCancel, x.queue, "", jsapi.JobCancelRequest{JobRef: x.job, Children: true}, &job)
	if err == nil {
		x.replyJSON(http.StatusOK, x.viewOf(&job))
	}
	return err
}

func (x *exchange) serveSignal(context.Context) error {
	var sender string
	if x.link != nil { // it counts once, also if the job restarts between two clicks
		sender = strings.ToLower(x.query.Get("signature"))
	}
	return x.sendValue(jsapi.JobSignalRequest{JobRef: x.job, Name: x.name}, sender)
}

func (x *exchange) serveMessage(context.Context) error {
	id, err := x.readID()
	if err != nil {
		return err
	}
	if id == "" && x.query.Has("redirect") && x.ignoresBody() { // a second click on the button sends no second message
		id = fmt.Sprintf("%x", sha256.Sum224([]byte(x.query.Get("signature"))))
	}
	return x.sendValue(jsapi.JobSignalRequest{JobRef: x.job, Topic: x.name, MessageID: cmp.Or(id, rand.Text())}, "")
}

// ignoresBody reports whether the value is fixed. A link with a redirect serves a form, whose fields are not the value.
func (x *exchange) ignoresBody() bool {
	return x.query.Has("value") || (x.query.Has("redirect") && !x.isBodyDeclaredAsJSON())
}

// sendValue accepts only JSON, because a signal's first value is final and the libraries can read no other. sender is
// the value of jsapi.HdrJobSender, or empty.
func (x *exchange) sendValue(request jsapi.JobSignalRequest, sender string) error {
	request.Value = x.body
	if x.ignoresBody() {
		request.Value = []byte(x.query.Get("value"))
	}
	if len(request.Value) > 0 && !isJSON(request.Value) {
		return x.unreadableBody(`the value is not JSON in UTF-8; a string needs its quotes, as in "yes"`)
	}
	var reply struct {
		Seq       uint64         `json:"seq"`
		State     jsapi.JobState `json:"state"`
		Duplicate bool           `json:"duplicate"`
	}
	err := x.session.Change(jsapi.VerbJobSignal, x.queue, sender, request, &reply)
	hasEnded := jsapi.IsCode(err, jsapi.CodeBadRequest) && strings.Contains(err.Error(), "has ended as")
	switch {
	case hasEnded && x.query.Has("redirect"):
		x.redirect(outcomeEnded)
	case err != nil:
		return err
	default:
		x.replyStored(http.StatusOK, reply, reply.Duplicate)
	}
	return nil
}
