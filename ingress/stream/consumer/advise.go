package consumer

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

// advise publishes the advisory of a consumer's action.
func (c *consumer) advise(act *deliver.Action) {
	out := c.set.out
	s, n := c.set.Row.Name, c.cfg.Name
	at := s + "." + n
	switch act.Kind {
	case deliver.ActMaxDeliver:
		out.Advise(jsapi.SubjectMaxDeliveries+at, &jsapi.MaxDeliverAdvisory{
			Event: leader.Event(jsapi.AdvisoryMaxDeliver), Stream: s, Consumer: n,
			StreamSeq: act.Seq, Deliveries: act.Delivered,
		})
	case deliver.ActNaked:
		out.Advise(jsapi.SubjectMsgNaked+at, &jsapi.NakAdvisory{
			Event: leader.Event(jsapi.AdvisoryNak), Stream: s, Consumer: n,
			ConsumerSeq: act.ConsumerSeq, StreamSeq: act.Seq, Deliveries: act.Delivered,
		})
	case deliver.ActTerminated:
		out.Advise(jsapi.SubjectMsgTerminated+at, &jsapi.TerminatedAdvisory{
			Event: leader.Event(jsapi.AdvisoryTerminated), Stream: s, Consumer: n,
			ConsumerSeq: act.ConsumerSeq, StreamSeq: act.Seq, Deliveries: act.Delivered, Reason: act.Reason,
		})
	case deliver.ActSampled:
		out.Advise(jsapi.SubjectMetricAck+at, &jsapi.AckMetric{
			Event: leader.Event(jsapi.MetricConsumerAck), Stream: s, Consumer: n,
			ConsumerSeq: act.ConsumerSeq, StreamSeq: act.Seq, Delay: act.Elapsed, Deliveries: act.Delivered,
		})
	case deliver.ActResumed:
		if until := c.cfg.PauseUntil; until != nil {
			c.advisePause(*until, false)
		}
	case deliver.ActPinned:
		c.advisePinned(act.Pin)
	case deliver.ActUnpinned:
		c.adviseUnpinned(act.Pin.Group, jsapi.UnpinTimeout)
	default:
	}
}
