package deliver

import (
	"hash/fnv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// workerPulls gives a JobSource the waiting pulls by worker. Pulls without a name have the worker 0.
type workerPulls = interface {
	// Choose gives the next delivery to the first pull of an accepted worker, and reports whether there is such a pull.
	Choose(accept func(worker uint64) bool, now int64) bool
	// Next returns the worker of the delivery that is being taken.
	Next() (worker uint64, name string)
	// Expire makes the pulls of a worker expire now, so that it has to pull again.
	Expire(worker uint64, now int64)
}

// workflowPulls are the pulls that announce support for workflows.
type workflowPulls = interface {
	workerPulls
	// Count returns their number, and that of the other pulls.
	Count() (supporting, others int)
	// WithVersions returns those whose jsapi.NextRequest.Versions match.
	WithVersions(match func(versions string) bool) workerPulls
}

// workerIDBits keeps the ID of a worker short, because every lease stores one.
const workerIDBits = 42

// workerID identifies the worker of a pull by its process, or else by its name and its inbox without the last token.
// Replicas may share a name, and a restarted process may keep it, but each has its own inbox.
func workerID(r *request) uint64 {
	if r.process != 0 {
		return max(r.process%(1<<workerIDBits), 1)
	}
	inbox := r.reply
	if r.origin != nil {
		inbox = r.origin.Inbox
	}
	h := fnv.New64a()
	_, _ = h.Write([]byte(r.worker)) // it cannot fail
	_, _ = h.Write([]byte(inbox[:strings.LastIndexByte(inbox, '.')+1]))
	return max(h.Sum64()%(1<<workerIDBits), 1)
}

// identifyWorker sets the worker ID of a new request. d may be nil.
func (d *dispatcher) identifyWorker(r *request) {
	if d != nil && r.worker != "" {
		r.workerID = workerID(r)
		d.source.Pulled(r.workerID, r.received)
	}
}

// noteDefaultIDs passes on that a new request has asked for default IDs. d may be nil.
func (d *dispatcher) noteDefaultIDs(q *jsapi.NextRequest) {
	if d != nil && q.DefaultIDs {
		d.source.UseDefaultIDs()
	}
}

// markAhead marks a new request that asks for jobs ahead. d may be nil.
func (d *dispatcher) markAhead(r *request, q *jsapi.NextRequest) {
	if d != nil && q.Ahead {
		r.ahead, r.noWait = true, true
	}
}

// jobPulls is a view of the waiting requests that implements workerPulls. With workflows set it implements
// workflowPulls, and includes only the requests that support workflows.
type jobPulls struct {
	*Consumer

	workflows bool
	match     func(versions string) bool // nil for any
	passes    func(reply string) bool    // nil for any
}

func (c jobPulls) WithVersions(match func(versions string) bool) workerPulls { //nolint:ireturn // the interface's method
	c.match = match
	return c
}

func (c jobPulls) includes(r *request) bool {
	return (r.workflows || !c.workflows) && (c.match == nil || c.match(r.versions)) && (c.passes == nil || c.passes(r.reply))
}

func (c jobPulls) Count() (supporting, others int) {
	queue := c.ensureRequests()
	return queue.workflows, queue.count - queue.workflows
}

func (c jobPulls) Choose(accept func(worker uint64) bool, now int64) bool {
	queue := c.ensureRequests()
	for range queue.count {
		switch r := queue.at(0); {
		case now >= r.expires || !c.includes(r) || !accept(r.workerID) || !c.outlet.Room(r.reply, r.origin):
			queue.rotate()
		case !c.hasSubscriber(r.reply, r.origin, r.received):
			queue.pop()
		default:
			c.jobs.chosen = r.id
			return true
		}
	}
	return false
}

// ChooseReceiver gives the delivery that a JobSource is about to return from Peek to a request whose reply subject passes a
// check. It keeps a request that the source has chosen already. If no request is left, it returns the check's error.
func (c *Consumer) ChooseReceiver(check func(reply string) error, now int64) (err error) {
	queue := c.ensureRequests()
	if c.jobs.chosen != 0 {
		return check(queue.at(0).reply)
	}
	for i := 0; i < queue.count && err == nil; i++ {
		err = check(queue.at(i).reply)
	}
	if err == nil {
		return nil
	}
	passing := jobPulls{Consumer: c, passes: func(reply string) bool { return check(reply) == nil }}
	if passing.Choose(func(uint64) bool { return true }, now) {
		return nil
	}
	return err
}

func (c jobPulls) Next() (worker uint64, name string) {
	r := c.requests.at(0)
	return r.workerID, r.worker
}

func (c jobPulls) Expire(worker uint64, now int64) {
	queue := c.ensureRequests()
	for i := range queue.count {
		if r := queue.at(i); r.workerID == worker {
			r.expires, queue.due = min(r.expires, now), min(queue.due, now)
		}
	}
}
