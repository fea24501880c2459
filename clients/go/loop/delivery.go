package loop

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// A Delivery is a job as it arrives.
type Delivery struct {
	Subject, AckSubject string
	// Headers are lines of the form "Name: value\r\n".
	Headers string
	Data    []byte
	Seq     uint64
	// Attempt counts from 1.
	Attempt           int
	Enqueued, Arrived time.Time

	worker  *Worker
	replies *replyLane
	plain   bool
}

// A shipment has the jobs of one message.
type shipment struct {
	inbox   string // of their pull; a single job does not name it
	arrived time.Time
	// leases lacks the jobs that the owner has not accepted. count and bytes include them.
	leases       []*Lease
	count, bytes int
	// backlog is the number of jobs that they have left in the queue.
	backlog uint64
}

// handleMessage handles a message in the worker's inbox: a single job, a coalesced delivery, or the status of a pull.
func (w *Worker) handleMessage(m *nats.Msg) {
	switch {
	case m.Reply != "":
		var headers strings.Builder
		for name, values := range m.Header {
			for _, value := range values {
				headers.WriteString(wire.HeaderLine(name, value))
			}
		}
		s := shipment{arrived: time.Now()}
		w.addJob(&s, Delivery{Subject: m.Subject, AckSubject: m.Reply, Headers: headers.String(), Data: m.Data})
		w.startJobs(&s)
	case m.Header.Get(wire.HeaderJobs) != "":
		w.handleCoalesced(m)
	default:
		text := transport.StatusText(m)
		w.mu.Lock()
		if w.budget.noteStatus(m) {
			text = ""
		} else if text == statusNoJobsAhead {
			w.ahead.pause()
		}
		w.mu.Unlock()
		w.endPull(m.Subject, text)
	}
}

func (w *Worker) handleCoalesced(m *nats.Msg) {
	count, _ := strconv.Atoi(m.Header.Get(wire.HeaderJobs))
	fields := wire.SplitFields(m.Data, 4*count)
	if fields == nil {
		w.owner.Warn(errors.New("a delivery is malformed; its jobs return when their leases end"))
		w.endPull(m.Subject, "")
		return
	}
	s := shipment{inbox: m.Subject, arrived: time.Now(), leases: make([]*Lease, 0, count)}
	subject := ""
	for f := range slices.Chunk(fields, 4) {
		if subject != string(f[0]) { // most jobs of a delivery share it
			subject = string(f[0])
		}
		w.addJob(&s, Delivery{Subject: subject, AckSubject: string(f[1]), Headers: string(f[2]), Data: f[3]})
	}
	w.startJobs(&s)
}

// addJob completes a delivery, and offers it to the owner. An ack subject ends with the attempt, the sequence, the
// consumer's sequence, the time and a count.
func (w *Worker) addJob(s *shipment, d Delivery) {
	var numbers [5]uint64
	prefix := d.AckSubject
	for i := len(numbers) - 1; i >= 0; i-- {
		dot := strings.LastIndexByte(prefix, '.')
		numbers[i], _ = strconv.ParseUint(prefix[dot+1:], 10, 64)
		prefix = prefix[:max(dot, 0)]
	}
	d.Attempt, d.Seq, d.Enqueued, d.Arrived = int(numbers[0]), numbers[1], time.Unix(0, int64(numbers[3])), s.arrived
	d.worker, d.replies, d.plain = w, w.replyLane(prefix), w.consumer.Load().Plain
	s.count++
	s.bytes += len(d.Data) + len(d.Headers)
	s.backlog = numbers[4]
	if l := w.owner.Accept(d); l != nil {
		s.leases = append(s.leases, l)
	}
}

// startJobs starts or holds the jobs of a message, and returns those that have no slot.
func (w *Worker) startJobs(s *shipment) {
	w.mu.Lock()
	w.health.pulls.set(nil)
	w.budget.noteDelivery(s)
	leases := w.assignSlots(s, w.deductFromPulls(s.inbox, s.count))
	full := w.freeSlots() <= 0
	w.mu.Unlock()
	for _, l := range leases {
		if l.hasSlot {
			w.dispatchJob(l)
		} else {
			l.ReturnUnstarted(0)
		}
	}
	if !full || !w.hasFewSlots() {
		w.signalWake()
	}
}

// assignSlots gives the free slots to jobs, and holds the others if their pull leases ahead. It returns the jobs that it
// does not hold. The caller holds w.mu.
func (w *Worker) assignSlots(s *shipment, from pull) []*Lease {
	w.freezes.observe(time.Now(), w.consumer.Load().AckWait)
	if from.sent.Before(w.freezes.thawed) { // others may have finished the jobs, and the next jobs of their keys
		return s.leases
	}
	before, free := len(w.running), w.freeSlots()
	held := len(w.ahead.held)
	leases := slices.DeleteFunc(s.leases, func(l *Lease) (isHeld bool) {
		if from.ahead { // such a pull does not wait, so the lease began right after it was sent
			l.isAhead, l.sent, l.renewed = true, from.sent, from.sent
		}
		switch {
		case free > 0:
			free--
			w.running[l] = struct{}{}
			l.hasSlot = true
		case from.ahead && w.takesJobs():
			w.ahead.held = append(w.ahead.held, heldJob{l, s.arrived})
			return true
		}
		return false
	})
	if len(w.ahead.held) > held {
		w.limitHold(s.arrived)
	}
	w.starting.Add(len(w.running) - before)
	return leases
}

// deductFromPulls subtracts delivered jobs from their pull, and returns that pull. A single job does not name its pull, so
// it counts against the oldest. The caller holds w.mu.
func (w *Worker) deductFromPulls(inbox string, count int) (from pull) {
	find := func() int { return slices.IndexFunc(w.pulls, func(p pull) bool { return p.inbox == inbox }) }
	if i := find(); i < 0 && inbox != "" { // the pull is forgotten, so its jobs have an unknown age
		from.ahead = strings.HasSuffix(inbox, aheadSuffix)
	} else if len(w.pulls) > 0 {
		from = w.pulls[max(i, 0)]
	}
	for count > 0 && len(w.pulls) > 0 {
		i := max(find(), 0)
		taken := min(count, w.pulls[i].remaining)
		count -= taken
		w.pulls[i].remaining -= taken
		if w.pulls[i].remaining == 0 {
			w.pulls = slices.Delete(w.pulls, i, i+1)
		}
	}
	return from
}
