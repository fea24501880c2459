package request

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Clock computes the deadlines that are stored with a request, so that any node can finish it.
type Clock struct {
	// Now returns the cluster time in nanoseconds since 1970.
	Now func() int64
	// HoldFor is how long a leader works on a request.
	HoldFor time.Duration
}

// Deadline returns the deadline of a request that arrived at came. It is in cluster time, because another node may check
// it.
func (k Clock) Deadline(came time.Time) int64 {
	return k.Now() + int64(k.HoldFor-time.Since(came))
}

// lateAnswer is how long after its deadline a stored request still gets a reply. A late reply is harmless.
const lateAnswer = time.Minute

// RowCall returns a call that replies to the request stored in a stream's row.
func (k Clock) RowCall(a *accounts.Account, row *record.StreamRow, verb jsapi.Verb) *api.Call {
	return k.LateCall(a, row.Name, verb, row.Request)
}

// LateCall returns a call that replies to a request which another leader or term received.
func (k Clock) LateCall(a *accounts.Account, stream string, verb jsapi.Verb, r *record.Request) *api.Call {
	return k.StoredCall(a, stream, verb, r).API()
}

// StoredCall is LateCall for a caller that sets further fields of the Call.
func (k Clock) StoredCall(a *accounts.Account, stream string, verb jsapi.Verb, r *record.Request) *Call {
	m := new(ports.Msg)
	if r != nil {
		m.Subject, m.Data = r.Subject, r.Body
		if k.Now() < r.Deadline+int64(lateAnswer) {
			m.Reply = r.Reply
		}
	}
	return &Call{Account: a, Req: jsapi.Request{Verb: verb, Stream: stream}, Msg: m}
}
