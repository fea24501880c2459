package control

import (
	"math"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
)

// hdrMaxResult has the size of the largest result that the reply to JOB.INFO may contain. A client that waits for many jobs
// can then fetch their large results a few at a time. It is a header because release 0.9.0 rejects an unknown field.
const hdrMaxResult = "X-Holdfast-Max-Result"

// maxResult returns the limit of a request, and whether it is valid.
func maxResult(call *api.Call) (limit int, valid bool) {
	value := jobs.HeaderValue(call.Header, hdrMaxResult)
	if value == nil {
		return math.MaxInt, true
	}
	limit, err := strconv.Atoi(string(value))
	return limit, err == nil && limit >= 0
}

// limitResult replaces a result above the limit with its size.
func (o *outcome) limitResult(limit int) {
	if len(o.Result) > limit {
		o.Result, o.ResultSize = nil, len(o.Result)
	}
}

// limitResult does the same for the info of one job.
func (o *infoOp) limitResult() {
	if o.info != nil && len(o.info.Result) > o.maxResult {
		o.info = new(*o.info) // other requests may share it
		o.info.Result, o.resultSize = nil, len(o.info.Result)
	}
}
