package consumer

import (
	"fmt"

	"github.com/nats-io/nuid"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Mirrors and sources, here or on nats-server, read their origin through a consumer that is direct, sourcing or both.

// servesCopy reports whether a consumer serves a mirror or a source. Such a consumer counts against no limit, and may share
// a work queue with others.
func servesCopy(cfg *jsapi.ConsumerConfig) bool { return cfg.Direct || cfg.Sourcing }

// copyWindow is the flow control window of such a consumer. Its deliveries share their connections with the publishes and
// replies of the whole account, which would wait behind a larger one.
const copyWindow = 1 << 20

// ErrCopyOfJobQueue rejects a mirror or a source of a job queue.
func ErrCopyOfJobQueue(queue string) *jsapi.Error {
	return jsapi.ErrInvalidConfig(fmt.Sprintf("job queue %q cannot be mirrored or sourced, because a copy would lack the "+
		`state of its jobs; use "holdfast backup" to protect it`, queue))
}

// prepareCopy validates the request for a consumer that copies, and adapts it to the stream. A stream that removes
// delivered messages makes the consumer durable, with acks. On any other, each request creates a new consumer.
func (st *Set) prepareCopy(ac *api.Call, cfg *jsapi.ConsumerConfig) *jsapi.Error {
	if st.Config().IsJobQueue() {
		return ErrCopyOfJobQueue(st.Row.Name)
	}
	expected, _ := jsapi.HeaderGet(ac.Header, jsapi.HdrStreamIdentity)
	if len(expected) > 0 && string(expected) != st.Identity() {
		return jsapi.NewError(jsapi.CodeConsumerStreamIdentityMismatch, st.Identity())
	}
	st.addIdentity(ac)
	switch {
	case !cfg.Direct || !cfg.Sourcing || cfg.Name == "":
	case st.Config().Retention == jsapi.LimitsPolicy:
		cfg.Name += "-" + nuid.Next()[14:]
	default:
		cfg.Direct = false
		cfg.Durable = cfg.Name
		cfg.AckPolicy = jsapi.AckFlowControl
		cfg.AckWait, cfg.MaxDeliver = 0, 0
		cfg.InactiveThreshold = 0
	}
	if old := st.consumers[cfg.Name]; old != nil && !old.gone && cfg.Sourcing && cfg.IsDurable() {
		cfg.DeliverPolicy = old.cfg.DeliverPolicy
		cfg.OptStartSeq, cfg.OptStartTime = old.cfg.OptStartSeq, old.cfg.OptStartTime
	}
	return nil
}

func (st *Set) addIdentity(ac *api.Call) {
	ac.ReplyHeader = jsapi.EndHeader(jsapi.AppendHeader(jsapi.BeginHeader(nil, nil), jsapi.HdrStreamIdentity, st.Identity()))
}

// resumeCopy returns a durable consumer that was requested again to its ack floor, and then replies.
func (o *createConsumerOp) resumeCopy() {
	o.ac.Req.Consumer = o.consumer.cfg.Name
	o.set.Yield(&resetOp{set: o.set, ac: o.ac, c: o.consumer})
}
