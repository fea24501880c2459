package control

import (
	"encoding/base64"
	"encoding/json"

	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
)

// addWholeData replaces the start of the payload in the info by all of it, if the job is stored or has the dead letter l,
// and the reply has space.
func (o *infoOp) addWholeData(l *deadletter.Letter) {
	q := o.queue
	m := q.planned().Planned(o.info.Seq)
	switch {
	case l != nil:
		m = l.Message
	case m != nil:
		m = q.env.Journals.WithArguments(m)
	default:
		return
	}
	info := *o.info // other requests may share it
	info.Data = nil
	rest, _ := json.Marshal(&info) // only to measure the rest of the reply
	if len(rest)+otherFields+base64.StdEncoding.EncodedLen(len(m.Payload)) <= q.env.MaxPayload() {
		info.Data = m.Payload
		o.info = &info
	}
}
