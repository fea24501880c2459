package request

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/accounts"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Clock computes the deadlines that are stored with a request, so that any node can finish it.
type Clock struct {
	// Now returns the cluster time in nanoseconds since 1970. If it is nil, this node's wall clock is used.
	Now func() int64
	// HoldFor is how long a leader works on a request.
	HoldFor time.Duration
}

// Deadline is until when a request that came at a time is answered, in the time of Config.Now:
// another node may be the one that looks at it.
func (k Clock) Deadline(came time.Time) int64 {
	return k.now() + int64(k.HoldFor-time.Since(came))
}

func (k Clock) now() int64 {
	if k.Now == nil {
		return time.Now().UnixNano()
	}
	return k.Now()
}

// lateAnswer is how long after its deadline the request of a row is still answered: a late
// answer harms nobody.
const lateAnswer = time.Minute

// RowCall is the request that a row carries, for its answer.
func (k Clock) RowCall(a *accounts.Account, row *record.StreamRow, verb jsapi.Verb) *api.Call {
	return k.LateCall(a, row.Name, verb, row.Request)
}

// LateCall is a request that came to another leader, or to another term, for its answer.
func (k Clock) LateCall(a *accounts.Account, stream string, verb jsapi.Verb, r *record.Request) *api.Call {
	reply := ""
	if r != nil && k.now() < r.Deadline+int64(lateAnswer) {
		reply = r.Reply
	}
	return (&Call{Account: a, Req: jsapi.Request{Verb: verb, Stream: stream}, Msg: &ports.Msg{Reply: reply}}).API()
}
