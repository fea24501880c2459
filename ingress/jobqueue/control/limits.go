package control

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Limits reads the planned limits of a queue's tasks, and their load.
type Limits interface {
	// All returns the limits, sorted by name.
	All() []jsapi.LimitInfo
	// NextValue returns the first value of the same limit above a name that has settings, a hold, or running or waiting
	// jobs.
	NextValue(after jobs.Name) (value jobs.Name, ok bool)
	// DescribeValue leaves the field Value empty if the value's last job has left the queue.
	DescribeValue(value jobs.Name) jsapi.LimitValueInfo
	// CheckWait returns an error if a stored job needs a slot that the running job caller holds.
	CheckWait(caller uint64, awaited *jsapi.JobInfo) *jsapi.Error
}

// hdrCaller has the sequence of the job whose handler sends a JOB.INFO in order to wait.
const hdrCaller = "X-Holdfast-Caller"

// callerOf returns 0 if the request has no hdrCaller.
func callerOf(call *api.Call) (uint64, *jsapi.Error) {
	text, found := jsapi.HeaderGet(call.Header, hdrCaller)
	if !found {
		return 0, nil
	}
	seq, err := strconv.ParseUint(string(text), 10, 64)
	if err != nil {
		return 0, badRequest("invalid %s: use the sequence of the job that waits", hdrCaller)
	}
	return seq, nil
}

// limitSource is the source of JobViewLimits. The position of a value is the start of its hash, as that of a tenant is.
func (o *listOp) limitSource() source {
	limits, req := o.queue.env.Limits, &o.req
	complete := func(uint64) (uint64, int) { return 0, 0 }
	o.page.Limits = limits.All()
	if req.Name == "" {
		return complete
	}
	o.page.Limits = slices.DeleteFunc(o.page.Limits, func(l jsapi.LimitInfo) bool { return l.Name != req.Name })
	if len(o.page.Limits) == 0 {
		o.err = jsapi.WithText(jsapi.CodeNoMessageFound, fmt.Sprintf("there is no limit %.64q", req.Name))
		return complete
	}
	id := jobs.NewLimitID(req.Name, o.page.Limits[0].By)
	if req.Value != nil {
		o.page.Values = []jsapi.LimitValueInfo{limits.DescribeValue(id.Value(*req.Value))}
		o.page.Values[0].Value = *req.Value
		return complete
	}
	value := id.Floor()
	binary.BigEndian.PutUint64(value[jobs.LimitIDLen:], (o.page.Next-1)<<positionShift)
	value, more := limits.NextValue(value)
	return func(uint64) (uint64, int) {
		if more {
			if info := limits.DescribeValue(value); id.Value(info.Value) == value && info != (jsapi.LimitValueInfo{}) {
				o.page.Values = append(o.page.Values, info)
			}
			value, more = limits.NextValue(value)
		}
		if !more {
			return 0, 1
		}
		return binary.BigEndian.Uint64(value[jobs.LimitIDLen:])>>positionShift + 1, 1
	}
}
