package loop

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

const (
	// flushEvery is the shortest time between two flushes, unless a full header is waiting.
	flushEvery = 50 * time.Millisecond
	// maxOutputHeader is the most bytes of lines in one reply.
	maxOutputHeader = 256 << 10
	// outputOverhead is more than the size of the header without its lines and kept steps.
	outputOverhead = 96
)

// An Output sends the lines of one run. Saves and outcomes carry them, and in between a flush does, which is a +WPI.
type Output struct {
	lease *Lease
	conn  *transport.Conn

	mu     sync.Mutex
	buffer outputBuffer
	// waiting has the replies that have more lines before them than they can carry, and so wait for flushes.
	waiting []waitingReply
	// held counts the replies that the lease's sender has not got yet. passedOn is broadcast when it falls.
	held     int
	passedOn sync.Cond

	timer     *time.Timer // nil unless a flush is scheduled
	lastFlush time.Time
	flushing  bool
	// rejected is set once a flush has failed, which means that the run is over.
	rejected bool
}

type waitingReply struct {
	*Reply

	end int // the number that follows its last line
}

// OpenOutput returns the run's output, and whether this call has created it. total counts the bytes in the buffers of all
// the runs that share one limit.
func (l *Lease) OpenOutput(conn *transport.Conn, total *atomic.Int64) (output *Output, created bool) {
	if o := l.output.Load(); o != nil {
		return o, false
	}
	o := &Output{lease: l, conn: conn, buffer: outputBuffer{total: total}}
	o.passedOn.L = &o.mu
	created = l.output.CompareAndSwap(nil, o)
	return l.output.Load(), created
}

// HasOutput reports whether the run's output is open.
func (l *Lease) HasOutput() bool { return l.output.Load() != nil }

// Add buffers the JSON of a line, unless the run has ended or scopeEnded is set. That may be nil. It reports whether it had
// to drop older lines.
func (o *Output) Add(line string, scopeEnded *atomic.Bool) (dropped bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.lease.Ended.Load() && (scopeEnded == nil || !scopeEnded.Load()) {
		dropped = o.buffer.add(line)
		o.scheduleFlush()
	}
	return dropped
}

// scheduleFlush starts the timer for the next flush, if one is needed. The caller holds o.mu.
func (o *Output) scheduleFlush() {
	pause := flushEvery - time.Since(o.lastFlush)
	if o.buffer.bytes >= maxOutputHeader {
		pause = 0
	}
	switch {
	case !o.needsFlush():
	case o.timer == nil:
		o.timer = time.AfterFunc(pause, o.flushOnTimer)
	case pause == 0 && o.timer.Stop():
		o.timer.Reset(0)
	}
}

func (o *Output) needsFlush() bool {
	return !o.flushing && !o.rejected && !o.buffer.isEmpty() && !o.lease.Ended.Load()
}

func (o *Output) flushOnTimer() {
	var flush *Reply
	o.mu.Lock()
	o.timer = nil
	if o.needsFlush() {
		flush = o.beginFlush()
	}
	o.mu.Unlock()
	if flush != nil {
		o.lease.Sender.Send(flush)
	}
}

// beginFlush returns the reply for a flush. The caller holds o.mu.
func (o *Output) beginFlush() *Reply {
	o.flushing, o.lastFlush = true, time.Now()
	flush, limit := &Reply{Lease: o.lease, Body: "+WPI"}, o.conn.MessageLimit()
	flush.Done = func(r *Reply) {
		if r.Answer == AnswerCancelled {
			o.lease.StopIfRunOver(r.Answer)
		}
		o.mu.Lock()
		o.flushing = false
		o.rejected = r.Answer != "" && !o.hasLimitFallen(r, limit)
		o.mu.Unlock()
		o.sendWaiting()
	}
	space := spaceForLines(flush, limit)
	if end := o.buffer.number(space); end > o.buffer.at && o.buffer.fit(space) == o.buffer.at {
		o.buffer.remove(o.buffer.at + 1) // max_payload is smaller than this line
	}
	return o.withLines(flush, space)
}

// carriesOutput reports whether a reply saves something or may end the run.
func (r *Reply) carriesOutput() bool {
	verb, _, _ := strings.Cut(r.Body, " ")
	return !r.isRenewal() && !slices.Contains([]string{"+READ", "+POLICY", "+RESULTS", "+WAKE"}, verb)
}

// send sends a reply with or after all earlier lines. It does not block.
func (o *Output) send(r *Reply) {
	carrier, limit := *r, o.conn.MessageLimit()
	carrier.Done = func(answered *Reply) {
		if o.hasLimitFallen(answered, limit) {
			o.send(r)
		} else {
			r.Done(answered)
		}
	}
	o.mu.Lock()
	o.held++
	o.waiting = append(o.waiting, waitingReply{&carrier, o.buffer.number(math.MaxInt)})
	o.mu.Unlock()
	o.sendWaiting()
}

// sendWaiting sends the waiting replies whose lines fit, and flushes for the others.
func (o *Output) sendWaiting() {
	var ready []*Reply
	o.mu.Lock()
	for len(o.waiting) > 0 {
		next := o.waiting[0]
		space := spaceForLines(next.Reply, o.conn.MessageLimit())
		if o.buffer.fit(space) >= next.end {
			ready = append(ready, o.withLines(next.Reply, space))
			o.waiting = o.waiting[1:]
			continue
		}
		if !o.rejected {
			break
		}
		o.buffer.remove((o.buffer.at + next.end + 1) / 2)
	}
	passed := len(ready)
	if len(o.waiting) > 0 && !o.flushing {
		ready = append(ready, o.beginFlush())
	}
	o.scheduleFlush()
	o.mu.Unlock()
	for _, r := range ready {
		o.lease.Sender.Send(r)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.held -= passed
	o.passedOn.Broadcast()
}

// withLines returns a copy of a reply with the numbered lines that fit the space. The caller holds o.mu.
func (o *Output) withLines(r *Reply, space int) *Reply {
	if space < 0 { // the header would get the reply rejected
		o.buffer.gap = o.buffer.gap || len(r.keep) > 0
		return r
	}
	end := o.buffer.fit(space)
	lines := strings.Join(o.buffer.numbered[:end-o.buffer.at], ",")
	value := fmt.Appendf(nil, `{"at":%d,"keep":%s,"lines":[%s]}`, o.buffer.at, r.keepJSON(), lines)
	carrier := *r
	carrier.Headers = r.Headers + wire.HeaderLine(HeaderOutput, base64.StdEncoding.EncodeToString(value))
	carrier.Done = func(answered *Reply) {
		if !strings.HasPrefix(answered.Answer, "-ERR") {
			o.mu.Lock()
			o.buffer.remove(end)
			o.mu.Unlock()
		}
		r.Done(answered)
	}
	return &carrier
}

func (r *Reply) keepJSON() []byte {
	list, _ := json.Marshal(r.keep) // strings always encode
	return list
}

// spaceForLines returns how many bytes of lines a reply can carry in a message of a limited size.
func spaceForLines(r *Reply, limit int) int {
	return min(maxOutputHeader, base64.StdEncoding.DecodedLen(limit-r.size()-outputOverhead)-len(r.keepJSON()))
}

// hasLimitFallen reports whether a reply was too large, and was made for a higher limit than the connection has.
func (o *Output) hasLimitFallen(r *Reply, limit int) bool {
	return r.Answer == AnswerTooLarge && o.conn.MessageLimit() < limit
}

// close waits until the run's outcome is on its way. The job keeps its slot meanwhile, which slows a worker to the rate at
// which its output is stored.
func (o *Output) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.held > 0 {
		o.passedOn.Wait()
	}
	o.buffer.release()
}
