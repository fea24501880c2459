package gateway

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/natspool"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/reason"
)

// statusCallerLeft appears only in metrics. The number is that of nginx.
const statusCallerLeft = 499

// A problemError is an error reply as in RFC 9457.
type problemError struct {
	Title   string        `json:"title"`
	Status  int           `json:"status"`
	Detail  string        `json:"detail"`
	Reason  string        `json:"reason"`
	ErrCode jsapi.ErrCode `json:"err_code,omitempty"`
}

func (p *problemError) Error() string { return p.Detail }

func (p *problemError) isTemporary() bool {
	return p.Status == http.StatusTooManyRequests || p.Status >= http.StatusInternalServerError
}

func newProblem(status int, reason, format string, args ...any) *problemError {
	detail := fmt.Sprintf(format, args...)
	return &problemError{Title: http.StatusText(status), Status: status, Reason: reason, Detail: detail}
}

func invalid(format string, args ...any) *problemError {
	return newProblem(http.StatusBadRequest, "invalid", format, args...)
}

func overloaded(format string, args ...any) *problemError {
	return newProblem(http.StatusTooManyRequests, "overloaded", format+"; try again later", args...)
}

func unavailable(detail string) *problemError {
	return newProblem(http.StatusServiceUnavailable, "unavailable", "%s", detail)
}

func problemOf(err error) *problemError {
	if p, ok := errors.AsType[*problemError](err); ok {
		return p
	}
	p := unavailable(err.Error())
	rejection, fromServer := errors.AsType[*jsapi.Error](err)
	if fromServer && rejection.Code != http.StatusServiceUnavailable && !natspool.IsTemporary(err) {
		p = invalid("%v", err)
	}
	for _, kind := range errorKinds {
		if errors.Is(err, kind.cause) {
			p = newProblem(kind.status, kind.reason, "%v", err)
		}
	}
	if fromServer {
		p.Detail, p.ErrCode, p.Reason = rejection.Description, rejection.ErrCode, cmp.Or(rejection.Reason, p.Reason)
	}
	statuses := map[string]int{reason.IDTaken: http.StatusConflict, jsapi.ReasonClosed: http.StatusGone}
	if status, ok := statuses[p.Reason]; ok {
		p.Status, p.Title = status, http.StatusText(status)
	}
	if p.Status == http.StatusGatewayTimeout {
		p.Detail += "; repeat it with the same Idempotency-Key"
	}
	return p
}

// reportFailure sends an error to the caller, and logs it if an operator should act.
func (x *exchange) reportFailure(err error) {
	p := problemOf(err)
	if x.link != nil && p.Status == http.StatusUnauthorized {
		p = unavailable("NATS rejects the gateway's login for links")
	}
	callerLeft := x.request.Context().Err() != nil && p.isTemporary() && x.uploadEviction.check() == nil
	x.sendProblem(p)
	switch {
	case callerLeft:
		x.status = statusCallerLeft
	case p.Reason == jsapi.ReasonClosed: // a late click is no fault of the link
	case p.isTemporary():
		x.log.printf("Warning: %s requests fail with "+strconv.Itoa(p.Status)+": %s.", x.route.name, p.Detail)
	case x.link != nil && !x.streaming, x.link != nil && errors.Is(err, natspool.ErrDenied):
		x.reportLinkRejection(p)
	}
}

func (x *exchange) sendProblem(p *problemError) {
	// EventSource gives up at any status but 200, and reconnects after the end of a stream.
	resumes := x.route.name == "events" && x.request.Header.Get(headerLastEvent) != "" && p.isTemporary()
	switch {
	case x.streaming || resumes:
		_ = x.sendEvents(appendEvent(nil, "problem", "", p)) // the stream ends in any case
	case x.redirectsErrors():
		x.redirect(p.Reason)
	default:
		x.replyProblem(p)
	}
	x.status = p.Status
}

func (x *exchange) replyProblem(p *problemError) {
	if p.Status == http.StatusUnauthorized {
		x.writer.Header().Set("WWW-Authenticate", `Basic realm="Holdfast", charset="UTF-8"`)
	}
	if p.isTemporary() {
		x.writer.Header().Set("Retry-After", "1")
	}
	body, _ := json.Marshal(p) // it has only strings and numbers
	x.reply(p.Status, "application/problem+json", append(body, '\n'))
}
