package consumer

import (
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Audience describes who receives the messages of a stream's account.
type Audience interface {
	Receivers

	// Interest reports whether anybody may listen on subject. See ingress.Link.
	Interest(subject string, since time.Time) bool
	// InterestIn is Interest for a subject of another account.
	InterestIn(account, subject string, since time.Time) bool
	// AckScope returns the domain and the account hash of ack subjects. Both are empty for the short form.
	AckScope() (domain, hash string)
}

// Sender sends messages in the account of a stream. Its calls do not block.
type Sender interface {
	PushSender

	// Send sends a message that stays valid after a leader change.
	Send(subject string, header, body []byte)
	// SendFenced sends a message that only a leader may send, now or never. The caller must just have checked the lease.
	SendFenced(subject string, header, body []byte)
	// SendStatus is SendFenced for the status of a pull. It reports whether the link has accepted the status.
	SendStatus(inbox string, header []byte) bool
	// NoResponders replies that subject has no responders. The caller has just checked the lease.
	NoResponders(subject, reply string)
	// Deliver sends a stored message to an inbox. See ingress.Link.
	Deliver(inbox string, ack []byte, subject string, header, body []byte) error
	// Advise publishes an advisory, if anybody may listen.
	Advise(subject string, v any)
}

// Set holds the consumers of one stream.
type Set struct {
	*leader.Stream

	// NewJobs is set before Load if the stream is a job queue.
	NewJobs func(Handle) Jobs
	// DeclareFailureTasks is set with it. It plans the changes, and returns all failure tasks of the queue.
	DeclareFailureTasks func(changes declare.FailureTasks) (declare.FailureTasks, *jsapi.Error)
	// DeclareOptions is set with it too. It plans the changes.
	DeclareOptions func(changes declare.TaskOptions) *jsapi.Error
	// CheckFilters is set with it too. It rejects a new or changed consumer that would split the tasks of a limit.
	CheckFilters func(cfg *jsapi.ConsumerConfig) *jsapi.Error

	scheduler  *Scheduler
	out        Sender
	consumers  map[string]*consumer
	byID       map[record.ConsumerID]*consumer
	byName     []*consumer // the values of consumers, sorted; nil after a change
	match      matcher
	notifiedTo uint64 // the consumers have been notified of the messages up to this sequence
	// hushed holds the messages that a purge or rollup removes. Their removal causes no advisory, even if they were
	// delivered.
	hushed  map[uint64]struct{}
	settled bool // see settles
	sweep   sweep
}

// NewSet returns the set of a stream. It is empty until Load.
func (e *Scheduler) NewSet(st *leader.Stream, out Sender) *Set {
	return &Set{
		Stream: st, scheduler: e, out: out,
		consumers: make(map[string]*consumer), byID: make(map[record.ConsumerID]*consumer),
	}
}

// each calls f for every consumer, including those that are being replaced.
func (st *Set) each(f func(*consumer)) {
	for _, c := range st.consumers {
		for ; c != nil; c = c.predecessor {
			f(c)
		}
	}
}

// Has reports whether a consumer of this name is applied.
func (st *Set) Has(name string) bool {
	c := st.consumers[name]
	return c != nil && c.appliedCfg != nil
}

// ConfigOf returns the planned configuration of a consumer, or nil.
func (st *Set) ConfigOf(name string) *jsapi.ConsumerConfig {
	if c := st.consumers[name]; c != nil {
		return c.cfg
	}
	return nil
}

// InactiveRowDue is called when the due row of a consumer has come due.
func (st *Set) InactiveRowDue(r *record.DueRow) {
	c := st.byID[record.ConsumerID(r.Ticket)]
	if c == nil {
		return
	}
	if c.dueAt == r.Bucket {
		c.dueAt = 0
	}
	c.watchInactive(st.scheduler)
}

// Restore undoes the planned changes that were not applied, before a rebuild plans them again.
func (st *Set) Restore() {
	e := st.scheduler
	for _, c := range slices.Collect(maps.Values(st.consumers)) {
		for c != nil && c.appliedCfg == nil {
			c = c.undoCreate()
		}
		if c == nil {
			continue
		}
		c.gone, c.reset = false, nil
		if c.cfg != c.appliedCfg {
			c.useConfig(e.Planner, c.appliedCfg)
		}
		c.afterCall(e, nil)
	}
}

// interest implements deliver.Interest.
func (st *Set) interest(reply string, since int64) bool {
	age := time.Duration(st.scheduler.Clock.Now() - since)
	return st.out.Interest(reply, time.Now().Add(-age))
}

// NotifyStored notifies the consumers of the messages that were applied since the last call.
func (st *Set) NotifyStored(s *plan.Stream) {
	last := s.Applied().LastSeq
	if len(st.consumers) == 0 || st.isJobQueue() {
		st.notifiedTo = last
	}
	for seq := st.notifiedTo + 1; seq <= last; seq++ {
		m := s.Get(seq)
		if m == nil { // a mirror may have skipped any number of sequences
			next, after := s.Search(seq+1, nil, plan.MaxShortGap)
			if next != nil {
				after = next.Seq
			}
			seq = max(seq, after-1)
			continue
		}
		st.match.each(m.Subject, func(c *consumer) { c.onStored(st.scheduler, seq) })
	}
	st.notifiedTo = max(st.notifiedTo, last)
	s.SetFanout(st.match.fanout())
}

// Removed notifies the consumers that a message has left the stream.
func (st *Set) Removed(seq uint64, subject string) {
	_, hushed := st.hushed[seq]
	delete(st.hushed, seq)
	if seq > st.notifiedTo || st.isJobQueue() {
		return
	}
	reason := deliver.ReasonDeleted
	if hushed {
		reason = ""
	}
	st.match.each(subject, func(c *consumer) { c.onRemoved(st.scheduler, seq, subject, reason) })
}

// Count returns the number of consumers that stream info reports.
func (st *Set) Count() int {
	n := 0
	for _, c := range st.consumers {
		if c.appliedCfg != nil && !c.appliedCfg.Direct {
			n++
		}
	}
	return n
}

// plannedConsumers is how many consumers count for max_consumers.
func (st *Set) plannedConsumers() int {
	n := 0
	for _, c := range st.consumers {
		if !servesCopy(c.cfg) && !c.gone {
			n++
		}
	}
	return n
}

// Names returns the names of the consumers.
func (st *Set) Names() []string {
	var names []string
	for name, c := range st.consumers {
		if !c.cfg.Direct {
			names = append(names, name)
		}
	}
	return names
}

// configs iterates over the consumers' configurations, without except and the consumers of mirrors and sources.
func (st *Set) configs(except *consumer) func(func(*jsapi.ConsumerConfig) bool) {
	return func(yield func(*jsapi.ConsumerConfig) bool) {
		for _, c := range st.consumers {
			if c != except && !c.gone && !servesCopy(c.cfg) && !yield(c.cfg) {
				return
			}
		}
	}
}

// Configs iterates over the consumers' configurations.
func (st *Set) Configs() func(func(*jsapi.ConsumerConfig) bool) { return st.configs(nil) }
