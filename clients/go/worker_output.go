package holdfast

import (
	"encoding/base64"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// flushEvery is the shortest time between two flushes, unless a full header is waiting.
	flushEvery = 50 * time.Millisecond
	// maxOutputHeader is the most bytes of lines in one reply.
	maxOutputHeader = 256 << 10
	// outputOverhead is more than the size of the header without its lines and kept steps.
	outputOverhead = 96
)

// A runOutput sends the lines of one run. Saves and outcomes carry them, and in between a flush does, which is a +WPI.
type runOutput struct {
	job  *Job
	keys onceKeys

	mu     sync.Mutex
	buffer outputBuffer
	// waiting has the replies that have more lines before them than they can carry, and so wait for flushes.
	waiting []waitingReply
	// held counts the replies that the job's owner has not got yet. passedOn is broadcast when it falls.
	held     int
	passedOn sync.Cond

	timer     *time.Timer // nil unless a flush is scheduled
	lastFlush time.Time
	flushing  bool
	// rejected is set once a flush has failed, which means that the run is over.
	rejected bool
}

type waitingReply struct {
	*reply

	end int // the number that follows its last line
}

// openOutput returns the run's output. A run that emits nothing has none.
func (j *Job) openOutput() *runOutput {
	if o := j.output.Load(); o != nil {
		return o
	}
	o := &runOutput{job: j, buffer: outputBuffer{total: &j.client.outputBytes}}
	o.passedOn.L = &o.mu
	if j.output.CompareAndSwap(nil, o) && j.lacksHistory {
		j.warnOfOutput("the server drops the job's output and log, because " + errNoHistory.Error())
	}
	return j.output.Load()
}

// add buffers a line, unless the run or the line's try has ended. try may be nil.
func (o *runOutput) add(try *stepTry, line outputLine) {
	text, dropped := toJSON(line), false
	o.mu.Lock()
	if !o.job.ended.Load() && (try == nil || !try.ended.Load()) {
		dropped = o.buffer.add(text)
		o.scheduleFlush()
	}
	o.mu.Unlock()
	if dropped {
		o.job.warnOfOutput("the job's output omits lines, because they are emitted faster than the server confirms them; " +
			"the buffers hold 4 MiB for a run and 64 MiB for a client")
	}
}

// scheduleFlush starts the timer for the next flush, if one is needed. The caller holds o.mu.
func (o *runOutput) scheduleFlush() {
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

func (o *runOutput) needsFlush() bool {
	return !o.flushing && !o.rejected && !o.buffer.isEmpty() && !o.job.ended.Load()
}

func (o *runOutput) flushOnTimer() {
	var flush *reply
	o.mu.Lock()
	o.timer = nil
	if o.needsFlush() {
		flush = o.beginFlush()
	}
	o.mu.Unlock()
	if flush != nil {
		o.job.owner.send(flush)
	}
}

// beginFlush returns the reply for a flush. The caller holds o.mu.
func (o *runOutput) beginFlush() *reply {
	o.flushing, o.lastFlush = true, time.Now()
	flush, limit := &reply{job: o.job, body: "+WPI"}, o.bodyLimit()
	flush.done = func(r *reply) {
		if r.answer == answerCancelled {
			o.job.stopIfRunOver(r.answer)
		}
		o.mu.Lock()
		o.flushing = false
		o.rejected = r.answer != "" && !o.hasLimitFallen(r, limit)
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
func (r *reply) carriesOutput() bool {
	verb, _, _ := strings.Cut(r.body, " ")
	return !r.isRenewal() && !slices.Contains([]string{"+READ", "+POLICY", "+RESULTS", "+WAKE"}, verb)
}

// send sends a reply with or after all earlier lines. It does not block.
func (o *runOutput) send(r *reply) {
	carrier, limit := *r, o.bodyLimit()
	carrier.done = func(answered *reply) {
		if o.hasLimitFallen(answered, limit) {
			o.send(r)
		} else {
			r.done(answered)
		}
	}
	o.mu.Lock()
	o.held++
	o.waiting = append(o.waiting, waitingReply{&carrier, o.buffer.number(math.MaxInt)})
	o.mu.Unlock()
	o.sendWaiting()
}

// sendWaiting sends the waiting replies whose lines fit, and flushes for the others.
func (o *runOutput) sendWaiting() {
	var ready []*reply
	o.mu.Lock()
	for len(o.waiting) > 0 {
		next := o.waiting[0]
		space := spaceForLines(next.reply, o.bodyLimit())
		if o.buffer.fit(space) >= next.end {
			ready = append(ready, o.withLines(next.reply, space))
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
		o.job.owner.send(r)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.held -= passed
	o.passedOn.Broadcast()
}

// withLines returns a copy of a reply with the numbered lines that fit the space. The caller holds o.mu.
func (o *runOutput) withLines(r *reply, space int) *reply {
	if space < 0 { // the header would get the reply rejected
		o.buffer.gap = o.buffer.gap || len(r.keep) > 0
		return r
	}
	end := o.buffer.fit(space)
	lines := strings.Join(o.buffer.numbered[:end-o.buffer.at], ",")
	value := fmt.Appendf(nil, `{"at":%d,"keep":%s,"lines":[%s]}`, o.buffer.at, toJSON(r.keep), lines)
	carrier := *r
	carrier.headers = append(slices.Clip(r.headers), header{hdrOutput, base64.StdEncoding.EncodeToString(value)})
	carrier.done = func(answered *reply) {
		if !strings.HasPrefix(answered.answer, "-ERR") {
			o.mu.Lock()
			o.buffer.remove(end)
			o.mu.Unlock()
		}
		r.done(answered)
	}
	return &carrier
}

// spaceForLines returns how many bytes of lines a reply can carry in a message of a limited size.
func spaceForLines(r *reply, limit int) int {
	return min(maxOutputHeader, base64.StdEncoding.DecodedLen(limit-r.size()-outputOverhead)-len(toJSON(r.keep)))
}

// bodyLimit returns the limit that the connection had at its last message, because asking the connection may block.
func (o *runOutput) bodyLimit() int {
	return o.job.client.conn.MessageLimit()
}

// hasLimitFallen reports whether a reply was too large, and was made for a higher limit than the connection has.
func (o *runOutput) hasLimitFallen(r *reply, limit int) bool {
	return r.answer == answerTooLarge && o.bodyLimit() < limit
}

// close waits until the run's outcome is on its way. The job keeps its slot meanwhile, which slows a worker to the rate at
// which its output is stored.
func (o *runOutput) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.held > 0 {
		o.passedOn.Wait()
	}
	o.buffer.release()
}
