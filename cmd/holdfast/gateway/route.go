package gateway

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/signedlink"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const maxWait = 5 * time.Minute

type route struct {
	name, method, pattern string
	serve                 func(*exchange, context.Context) error
	parameters            []string
	// public routes need no login, and count against no limit.
	public bool
	// needsLogin routes take no link.
	needsLogin bool
}

// target is what a request's path and query say.
type target struct {
	uri      string // as it was sent
	pattern  string
	segments []string // below /v1/queues, decoded
	query    url.Values
	route    route

	queue, tenant string
	name          string // of the task, the signal, the topic or the ask
	job           jsapi.JobRef
	wait          time.Duration
}

// parseTarget reads the same bytes that a link's signature covers. http.ServeMux would clean and redirect some paths.
func (x *exchange) parseTarget() (err error) {
	x.uri = x.request.RequestURI
	if !strings.HasPrefix(x.uri, "/") {
		x.uri = x.request.URL.RequestURI()
	}
	path, query, _ := strings.Cut(x.uri, "?")
	x.query, err = url.ParseQuery(query)
	if err != nil {
		return invalid("the query is malformed; percent-encode its values")
	}
	x.pattern = path
	rest, found := strings.CutPrefix(path, signedlink.PathPrefix)
	x.segments = strings.Split(rest, "/")
	if !found || len(x.segments) < 2 {
		return nil
	}
	shape := slices.Clone(x.segments)
	for i := 0; i < len(shape); i += 2 {
		x.segments[i], _ = url.PathUnescape(shape[i]) // net/http has checked the encoding
		shape[i] = "*"
	}
	if shape[1] == "ids" {
		shape[1] = "jobs"
	}
	x.pattern = strings.Join(shape[1:], "/")
	return nil
}

func (x *exchange) findRoute() error {
	var allowed []string
	for _, r := range routes {
		if r.pattern != x.pattern {
			continue
		}
		isHeadOfGet := r.method == http.MethodGet && x.request.Method == http.MethodHead
		if r.method == x.request.Method || isHeadOfGet {
			x.route = r
			return nil
		}
		allowed = append(allowed, r.method)
	}
	if allowed == nil {
		return newProblem(http.StatusNotFound, "unknown_route", "there is no such route; /v1/openapi.json lists them")
	}
	x.writer.Header().Set("Allow", strings.Join(allowed, ", "))
	return newProblem(http.StatusMethodNotAllowed, "wrong_method", "this route takes only %s", strings.Join(allowed, " or "))
}

// readArguments checks the parts of a request that several routes share.
func (x *exchange) readArguments() (err error) {
	x.queue, x.name = x.segments[0], x.segments[len(x.segments)-1]
	x.tenant = cmp.Or(x.query.Get("tenant"), x.option(jsapi.HdrJobTenant))
	switch inHeader := x.option(jsapi.HdrJobTenant); {
	case !isName(x.queue) || !jsapi.ValidName(x.queue):
		return invalid(`a queue's name has 1 to 255 bytes, without spaces or any of . * > / \`)
	case inHeader != "" && inHeader != x.tenant:
		return invalid("the parameter tenant and the header %s differ; give one", jsapi.HdrJobTenant)
	case x.tenant != "" && !isName(x.tenant):
		return invalidName("the tenant")
	case !isName(x.segments[min(2, len(x.segments)-1)]) || !isName(x.name):
		return invalidName("each name in the path")
	}
	if err := x.checkDurations(); err != nil && x.link == nil {
		return err
	}
	if x.query.Has("wait") {
		x.wait, err = jsapi.ParseDuration(x.query.Get("wait"))
		if err != nil || x.wait < 0 || x.wait > maxWait {
			return invalid("wait must be a duration of up to 5m, such as 30s")
		}
	}
	return cmp.Or(x.checkParameters(), x.checkSignedReply(), x.checkHeaders(), x.readJobRef())
}

func (x *exchange) checkParameters() error {
	if x.route.needsLogin && x.link != nil {
		return invalid("this route needs a login, and takes no link")
	}
	for name, values := range x.query {
		ofReply := x.route.method == http.MethodPost && slices.Contains(replyParameters, name)
		ofLink := ofReply || slices.Contains(linkParameters, name)
		if ofLink && x.link == nil {
			return invalid("only a signed link takes the parameter %s", name)
		}
		if !ofLink && !slices.Contains(x.route.parameters, name) {
			return invalid("the parameter %.64q is unknown; this route takes %s", name,
				strings.Join(x.route.parameters, ", "))
		}
		if slices.Contains(switchParameters, name) && values[0] != "true" {
			return invalid("the parameter %s can only be true; to turn it off, leave it out", name)
		}
		if len(values) > 1 || values[0] == "" || !utf8.ValidString(values[0]) {
			return invalid("give the parameter %s once, with a value in UTF-8", name)
		}
	}
	return nil
}

func (x *exchange) readJobRef() error {
	switch x.segments[1] {
	case "ids":
		x.job = jsapi.JobRef{ID: x.segments[2], Tenant: x.tenant}
	case "jobs":
		seq, err := strconv.ParseUint(x.segments[2], 10, 64)
		if err != nil || seq == 0 {
			return invalid("a job's sequence is a number from 1; for an ID, use /ids/ in place of /jobs/")
		}
		if x.tenant != "" {
			return invalid("a sequence names a job of any tenant; leave the tenant out, or use /ids/")
		}
		x.job = jsapi.JobRef{Seq: seq, Follow: true}
	}
	return nil
}

// isName reports whether a text passes unchanged through a header and through JSON.
func isName(text string) bool {
	return text != "" && len(text) <= jsapi.MaxNameLen && utf8.ValidString(text) && isHeaderValue(text)
}

func invalidName(what string) error {
	return invalid("%s must have 1 to 255 bytes of UTF-8, without control characters or surrounding spaces", what)
}
