package consumer

import (
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan/fair"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/pace"
	"github.com/holdfast-mq/holdfast/replication/command"
)

// Config is what consumers need to know about their node.
type Config struct {
	// Version is shown as _nats.ver.
	Version string
	// Cluster describes the group in infos; it returns nil on a single node.
	Cluster func() *jsapi.ClusterInfo
	// Closing reports whether the node is shutting down.
	Closing func() bool
	// Deliveries counts the messages sent.
	Deliveries *atomic.Uint64
	// Pacer pauses deliveries while their receivers are behind.
	Pacer *pace.Pacer
	// AskReceived asks the nodes of subscriptions how many messages these received. It calls done on the engine's
	// goroutine with each reply, whose keys are indexes of the subscriptions.
	AskReceived func(subscriptions []RoutedSubscription, done func(received map[int]uint64))
}

// Scheduler gives the consumers of one group their turns and collects their changes.
type Scheduler struct {
	*leader.Group

	// Crashed is set when the previous leader did not hand off. See extendWindow.
	Crashed bool

	cfg     Config
	blocked bool // something is ready, and the lease is not valid
	dirty   []*consumer
	// gathered lists the consumers with changes in each envelope in flight, by envelope number.
	gathered map[uint64][]*consumer
	// ready holds the consumers that have something to deliver, by stream. Those in resumed go first.
	ready   fair.Queue[*Set, *consumer]
	resumed []*consumer
	paused  []*consumer // have something to deliver, but their receivers are behind
	pace    *pace.Sender
	watches map[*consumer]func() // ends the watch of each push consumer
	// receipts follow the deliveries of each account to the hub.
	receipts map[Receivers]*receipts
	routed   []routedReceipt // and from there to other nodes, oldest first
	offsets  offsets
	// unreleased is the size of the deliveries that are sent only once their record is applied.
	unreleased int
	// Scratch space of the calls into consumers.
	actions []deliver.Action
	change  command.ConsumerChange
	ackBuf  []byte
	packed  []byte // see consumer.pack
}

// NewScheduler returns the scheduler of a term.
func NewScheduler(g *leader.Group, cfg Config) *Scheduler {
	e := &Scheduler{Group: g, cfg: cfg, gathered: make(map[uint64][]*consumer), watches: make(map[*consumer]func())}
	e.receipts = make(map[Receivers]*receipts)
	e.offsets = offsets{e: e, known: make(map[any]*offset)}
	e.pace = cfg.Pacer.NewSender(func() { g.Post(e.resume) })
	return e
}

// Ready reports whether a consumer has something to deliver.
func (e *Scheduler) Ready() bool { return e.ready.Len()+len(e.resumed) > 0 }

// Blocked reports whether the last WakeReady could not deliver because the lease was not valid.
func (e *Scheduler) Blocked() bool { return e.blocked }

// Committed reports whether every delivery and ack so far is committed.
func (e *Scheduler) Committed() bool { return len(e.dirty) == 0 && len(e.gathered) == 0 }

// WakeReady gives the consumers that are ready one turn each, stream by stream, until the engine's time is up.
// Without a valid lease nothing may be delivered, so nothing is recorded as delivered.
func (e *Scheduler) WakeReady() {
	e.blocked = e.Ready() && e.Term.Check() != nil
	if e.blocked {
		return
	}
	for range e.ready.Len() + len(e.resumed) {
		var c *consumer
		if len(e.resumed) > 0 {
			c, e.resumed = e.resumed[0], e.resumed[1:]
		} else {
			c = e.ready.Pop()
		}
		c.queued = false
		if !c.gone && !c.set.Gone && !c.set.Paused {
			c.wake(e)
		}
		if e.Overtime() {
			return
		}
	}
}

// Gather implements plan.Listener.
func (e *Scheduler) Gather(envelopeNumber uint64) {
	n := 0
	for ; n < len(e.dirty) && !e.Planner.Full(); n++ {
		c := e.dirty[n]
		e.dirty[n] = nil
		c.dirty = false
		if c.writeChanges(e, envelopeNumber) {
			e.gathered[envelopeNumber] = append(e.gathered[envelopeNumber], c)
		}
	}
	e.dirty = e.dirty[n:]
}

// Applied implements plan.Listener.
func (e *Scheduler) Applied(envelopeNumber uint64) {
	e.eachGathered(envelopeNumber, (*consumer).onApplied)
}

// Failed implements plan.Listener.
func (e *Scheduler) Failed(envelopeNumber uint64) {
	e.eachGathered(envelopeNumber, (*consumer).onFailed)
}

func (e *Scheduler) eachGathered(envelopeNumber uint64, f func(*consumer, *Scheduler, uint64)) {
	consumers := e.gathered[envelopeNumber]
	delete(e.gathered, envelopeNumber)
	for _, c := range consumers {
		f(c, e, envelopeNumber)
	}
}
