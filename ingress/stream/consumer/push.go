package consumer

import (
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// PushSender is the part of Sender that push consumers need.
type PushSender interface {
	Audience

	// RequestFenced is SendFenced for a status that asks for a reply.
	RequestFenced(subject, reply string, header []byte)
	// Subscribed, HasSubscriber and WatchSubscribers are those of link.Link.
	Subscribed(subject, queue string) bool
	HasSubscriber(subject string) bool
	WatchSubscribers(subject string, changed func()) (cancel func())
	// MaxPayload is the largest message of the account, in bytes.
	MaxPayload() int
}

// maxRateBurst is the burst on nats-server with its default max_payload. A larger message waits for a full burst.
const maxRateBurst = 1 << 20

// rateBurst is how many bytes a consumer with a rate limit may send at once.
func (st *Set) rateBurst() int {
	if size := st.Config().MaxMsgSize; size > 0 {
		return int(size)
	}
	return min(st.out.MaxPayload(), maxRateBurst)
}

// watchSubscribers makes a push consumer follow the subscriptions of its present deliver subject.
func (c *consumer) watchSubscribers() {
	if !c.cfg.IsPush() {
		return
	}
	e := c.set.scheduler
	c.unwatchSubscribers()
	var posted atomic.Bool // a client that subscribes in a loop must not fill the engine's queue
	e.watches[c] = c.set.out.WatchSubscribers(c.cfg.DeliverSubject, func() {
		if posted.Swap(true) {
			return
		}
		e.Post(func() {
			posted.Store(false)
			if e.watches[c] != nil {
				c.rebind()
				c.afterCall(e, nil)
			}
		})
	})
	c.rebind()
}

func (c *consumer) unwatchSubscribers() {
	if cancel := c.set.scheduler.watches[c]; cancel != nil {
		cancel()
		delete(c.set.scheduler.watches, c)
	}
}

// rebind notifies the machine of whether the deliver subject has a subscriber now.
func (c *consumer) rebind() {
	now := c.set.scheduler.Clock.Now()
	if c.subscribed() {
		c.used = true
		c.machine.Bind(now)
	} else {
		c.machine.Unbind(now)
	}
}

// subscribed reports whether a push consumer is bound to a subscriber: push_bound of its info.
func (c *consumer) subscribed() bool {
	return c.cfg.IsPush() && c.set.out.Subscribed(c.cfg.DeliverSubject, c.cfg.DeliverGroup)
}

// hasSubscriber reports whether the deliver subject has any subscriber. It cannot be changed then.
func (c *consumer) hasSubscriber() bool {
	return c.cfg.IsPush() && c.set.out.HasSubscriber(c.cfg.DeliverSubject)
}

// Stop ends the watches of the term.
func (e *Scheduler) Stop() {
	for c := range e.watches {
		c.unwatchSubscribers()
	}
}

// IsPush reports whether the stream has a push consumer of this name.
func (st *Set) IsPush(name string) bool {
	c := st.consumers[name]
	return c != nil && c.cfg.IsPush()
}

// FlowReply handles a message to a flow control subject. It returns false for any other subject.
func (st *Set) FlowReply(subject, reply string, header []byte) bool {
	fc, ok := jsapi.ParseFlowControl(subject)
	if !ok {
		return false
	}
	e := st.scheduler
	switch c := st.consumers[fc.Consumer]; {
	case fc.Stream != st.Row.Name: // the long form, for a domain that is named like this stream
	case c != nil && !c.gone && c.cfg.FlowControl:
		c.syncMachine(e)
		c.afterCall(e, c.machine.FlowReply(e.actions[:0], subject, header, e.Clock.Now()))
	case e.Term.Check() == nil:
		st.out.NoResponders(subject, reply)
	}
	return true
}

// CheckSubjects rejects new subjects of the stream that would capture the deliveries of one of its push consumers.
func (st *Set) CheckSubjects(subjects []string) *jsapi.Error {
	for cfg := range st.Configs() {
		for _, subject := range subjects {
			if cfg.IsPush() && jsapi.SubjectIsSubset(cfg.DeliverSubject, subject) {
				return jsapi.WithText(jsapi.CodeConsumerDeliverCycle, "subject "+subject+" forms a cycle with the deliver "+
					"subject of consumer "+cfg.Name+"; change or delete the consumer first")
			}
		}
	}
	return nil
}

// cluster describes the consumer's group. A consumer that asks for one replica and keeps its position in the leader's
// memory, as ordered ones do, has no other replicas.
func (c *consumer) cluster() *jsapi.ClusterInfo {
	group := c.set.scheduler.cfg.Cluster()
	if group == nil || c.cfg.Replicas != 1 || !c.machine.Config().Volatile {
		return group
	}
	alone := *group
	alone.Replicas = nil
	return &alone
}

// startDelay is the head start of the reply to a create over the first deliveries. Clients handle the two on different
// threads, and a message handler that runs before Subscribe has returned surprises its author.
const startDelay = 2 * time.Millisecond

// delayStart holds a new push consumer back for startDelay.
func (c *consumer) delayStart() {
	if e := c.set.scheduler; c.cfg.IsPush() {
		c.starting = true
		e.Later(startDelay, func() {
			c.starting = false
			c.enqueue(e)
		})
	}
}
