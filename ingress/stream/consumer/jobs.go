package consumer

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Jobs decides what one consumer of a job queue delivers; see package jobqueue. The consumer's deliver.Consumer then keeps
// only the waiting pulls.
type Jobs interface {
	// Load reads the state of a stored consumer, and Create plans that of a new one.
	Load()
	Create()
	// Configure applies the consumer's planned configuration.
	Configure()
	// Rescan plans the search for the stored jobs that the consumer's new filters select.
	Rescan()
	// PrepareRelease checks that a service can give up some filters. Once its configuration is planned without those,
	// move starts to pass their jobs to the default consumer. WhenCounted waits for that.
	PrepareRelease(filters []string) (move func(), err *jsapi.Error)
	// FindLeftovers returns a warning for each schedule and task that a worker's code no longer has. It may plan a row.
	FindLeftovers(code *declare.Code) []string
	// LiftHolds plans the end of all holds. LiftHold plans that of one tenant's, and reports whether it had one.
	LiftHolds()
	LiftHold(tenant string) bool
	// Drop plans the removal of the consumer's state.
	Drop()
	// Close releases the memory and the timer of a consumer that has ended.
	Close()

	// Dispatch leases jobs to the waiting pulls. Dispatching reports whether that still waits for the planner.
	Dispatch()
	Dispatching() bool
	// ForStockClient returns a job in a form that the client at an inbox can read.
	ForStockClient(m *record.Message, inbox string) *record.Message
	// WithoutUnsetFields returns a job for a pull with jsapi.NextRequest.OmitsUnset.
	WithoutUnsetFields(m *record.Message) *record.Message
	// UpdateTimer follows every call into the deliver.Consumer.
	UpdateTimer()
	// SetReceiver records the subscription that a delivery is sent to, or the name of its worker.
	SetReceiver(seq, consumerSeq uint64, subscription any)
	// TakeBack undoes a delivery that reached nobody.
	TakeBack(seq, consumerSeq uint64)
	// Ack handles a worker's reply to a delivery.
	Ack(tok *jsapi.AckReply, header, body []byte, reply string)
	// AckMany handles a coalesced message of replies, which was sent below the consumer's ack prefix.
	AckMany(prefix string, header, body []byte, reply string)

	// HasHistory reports whether the queue records the jobs that end.
	HasHistory() bool
	// Running returns the number of leases.
	Running() int
	// Indexing reports whether the counts still lack a part of the backlog.
	Indexing() bool
	// WhenCounted calls reply once the counts of some consumers of the queue are exact.
	WhenCounted(ac *api.Call, consumers []Jobs, reply func())
	// Describe fills in the positions and counts of the consumer's info.
	Describe(out *jsapi.ConsumerInfo)
}

// Handle gives Jobs access to its consumer.
type Handle struct{ c *consumer }

// ID identifies the consumer's rows.
func (h Handle) ID() record.ConsumerID { return h.c.id }

// Config returns the planned configuration.
func (h Handle) Config() *jsapi.ConsumerConfig { return h.c.cfg }

// Gone reports whether the consumer's removal is planned or done.
func (h Handle) Gone() bool { return h.c.gone }

// Delivery returns the state machine that keeps the waiting pulls.
func (h Handle) Delivery() *deliver.Consumer { return h.c.machine }

// Scratch returns an empty slice for the actions of one call into the machine.
func (h Handle) Scratch() []deliver.Action { return h.c.set.scheduler.actions[:0] }

// ExecuteActions carries out the actions of a call into the machine.
func (h Handle) ExecuteActions(actions []deliver.Action) { h.c.afterCall(h.c.set.scheduler, actions) }

// QueueForTurn schedules a Dispatch if a pull is waiting.
func (h Handle) QueueForTurn() { h.c.enqueue(h.c.set.scheduler) }

// PauseIfFull suspends deliveries while the receivers are behind.
func (h Handle) PauseIfFull() { h.c.pauseIfFull() }

// Advise publishes the advisory of an action.
func (h Handle) Advise(act *deliver.Action) { h.c.advise(act) }

// Len returns the number of consumers, including those whose removal is planned.
func (st *Set) Len() int { return len(st.consumers) }

// EachJobs calls f for every consumer of a job queue, including those whose removal is planned, until it returns false.
func (st *Set) EachJobs(f func(Jobs) bool) {
	for _, c := range st.consumers {
		for ; c != nil; c = c.predecessor {
			if !f(c.jobs) {
				return
			}
		}
	}
}

// JobsOf returns the consumer of a job queue that takes a subject, or nil.
func (st *Set) JobsOf(subject string) Jobs { //nolint:ireturn // only package jobqueue knows the type
	if c := st.consumerFor(subject); c != nil {
		return c.jobs
	}
	return nil
}

// DefaultJobs returns the consumer of a job queue that has no filters, or nil.
func (st *Set) DefaultJobs() Jobs { //nolint:ireturn // only package jobqueue knows the type
	if c := st.defaultConsumer(); c != nil {
		return c.jobs
	}
	return nil
}

// consumerFor returns the consumer of a job queue whose filters match a subject, or else the default one, or nil. The
// filters of the consumers are disjoint.
func (st *Set) consumerFor(subject string) (found *consumer) {
	st.match.each(subject, func(c *consumer) { // those with filters come last
		if !c.gone {
			found = c
		}
	})
	return found
}

func (st *Set) defaultConsumer() *consumer {
	for _, c := range st.match.all {
		if !c.gone {
			return c
		}
	}
	return nil
}

func (st *Set) isJobQueue() bool { return st.NewJobs != nil }
