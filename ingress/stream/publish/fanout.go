package publish

import (
	"cmp"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxRejectedFanOuts is the size of a generation of rejectedFanOuts.
const maxRejectedFanOuts = 1024

// fanOutMember identifies a job of a fan-out.
type fanOutMember struct {
	batches  jobs.Name
	position uint64
}

// memberOf returns false for a job without a position.
func memberOf(tenant string, header []byte) (fanOutMember, bool) {
	text, ok := jsapi.HeaderGet(header, jsapi.HdrJobPosition)
	if !ok {
		return fanOutMember{}, false
	}
	position, err := strconv.ParseUint(string(text), 10, 64)
	batches, _ := jsapi.HeaderGet(header, jsapi.HdrJobBatch)
	return fanOutMember{jobs.BatchName(tenant, string(batches)), position}, err == nil
}

// rejectedFanOuts passes the rejection of a full tenant's job on to the job with the next position. For example, items 0
// to 4 of ten are rejected, and then one of the tenant's jobs ends. If items 5 to 9 were stored, they would run again when
// the publisher repeats the fan-out.
//
// The entry after a fan-out's last item is never taken, so entries are dropped after two generations.
type rejectedFanOuts struct{ current, previous map[fanOutMember]*jsapi.Error }

// add records that a job was rejected.
func (r *rejectedFanOuts) add(tenant string, header []byte, err *jsapi.Error) {
	member, ok := memberOf(tenant, header)
	if !ok {
		return
	}
	if r.current == nil || len(r.current) >= maxRejectedFanOuts {
		r.previous = r.current
		r.current = map[fanOutMember]*jsapi.Error{}
	}
	member.position++
	r.current[member] = err
}

// take returns the error of the job at the previous position, or nil. It returns each error only once, so a publisher that
// repeats a single job gets a new decision.
func (r *rejectedFanOuts) take(tenant string, header []byte) *jsapi.Error {
	if r.current == nil {
		return nil
	}
	member, ok := memberOf(tenant, header)
	if !ok {
		return nil
	}
	err := cmp.Or(r.current[member], r.previous[member])
	delete(r.current, member)
	delete(r.previous, member)
	return err
}
