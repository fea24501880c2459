package declare

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Decode reads the body of a JOB.DECLARE.
func Decode(body []byte) (*Request, *jsapi.Error) {
	req := new(Request)
	if bad := jsapi.DecodeStrict(body, req); bad != nil {
		return nil, bad
	}
	return req, checkService(req)
}

// Parts returns the definition of a declared queue.
func Parts(queue string, req *Request) jsapi.JobQueueParts {
	parts := jsapi.DefaultJobQueue(queue)
	if req.TenantToken != 0 {
		parts.Queue.Metadata[jsapi.MetaTenantToken] = strconv.Itoa(req.TenantToken)
	}
	// The task of a job without a tenant must not pass for one. With a later token, its subject is too short anyway.
	if req.TenantToken == 2 {
		parts.Queue.Subjects = []string{strings.ToLower(queue) + ".*.>"}
	}
	return parts
}

// NotAQueue returns the error for a stream that has the name of the queue, but is no job queue.
func NotAQueue(cfg *jsapi.StreamConfig) *jsapi.Error {
	name := cfg.Name
	if owner := cmp.Or(cfg.HistoryFor(), cfg.DeadLetterFor()); owner != "" {
		return badRequest("stream %q is not a job queue: it has the history or dead letters of %q; choose another name",
			name, owner)
	}
	return badRequest(
		`stream %q is not a job queue; choose another name, or copy it into one with "holdfast import --job-queue"`, name)
}
