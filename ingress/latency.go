package ingress

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// sentAck is a PubAck whose latency is still to be observed.
type sentAck struct {
	level   jsapi.AckLevel
	arrived int64 // see leader.Group.Arrived
}

// noteAck implements publish.Target.Acked.
func (e *engine) noteAck(level jsapi.AckLevel, arrived int64) {
	if e.srv.cfg.ObservePublish != nil {
		e.acked = append(e.acked, sentAck{level, arrived})
	}
}

// observeAcks reports the latency of the PubAcks sent since the last call, with one reading of the clock.
func (e *engine) observeAcks() {
	if len(e.acked) == 0 {
		return
	}
	now := e.Arrived(time.Now())
	for _, a := range e.acked {
		e.srv.cfg.ObservePublish(a.level, time.Duration(now-a.arrived))
	}
	e.acked = e.acked[:0]
}
