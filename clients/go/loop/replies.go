package loop

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// The server's answers to the replies of a worker. An empty answer confirms a reply.
const (
	AnswerCancelled = "-ERR cancelled"
	AnswerLeaseLost = "-ERR lease lost"
	AnswerTooLarge  = "-ERR too large"
	answerAgain     = "-ERR again"
	// AnswerStopped stands for the answer to a reply that the worker has stopped repeating.
	AnswerStopped = "the worker has stopped"
)

// The headers that this package reads or writes.
const (
	HeaderHold       = "X-Holdfast-Hold"
	HeaderOutput     = "X-Holdfast-Output"
	HeaderProgress   = "Holdfast-Progress"
	HeaderUnstarted  = "X-Holdfast-Unstarted"
	headerCheckpoint = "Holdfast-Checkpoint"
	headerKey        = "Holdfast-Key"
	headerRenewFirst = "X-Holdfast-Renew-First"
	headerWorker     = "Holdfast-Worker"
)

// A Sender repeats a reply until it is answered, and then calls its Done function. It does not block.
type Sender interface {
	Send(r *Reply)
}

// A Reply is a message to a running job's ack subject, such as +ACK or +WPI. The server's response to it is its answer.
type Reply struct {
	Lease *Lease
	// Headers are lines of the form "Name: value\r\n".
	Headers string
	Body    string
	Done    func(*Reply)

	Answer string
	// Repeated is true if an earlier try may have taken effect.
	Repeated bool

	keep []string  // the steps that it saves as done
	sent time.Time // of the try that was answered
}

// Header returns the value of a header of the reply, or "".
func (r *Reply) Header(name string) string { return wire.FindHeader(r.Headers, name) }

// hasHeader also finds a header whose value is empty.
func hasHeader(lines, name string) bool {
	for line := range strings.Lines(lines) {
		if key, _, _ := strings.Cut(line, ":"); key == name {
			return true
		}
	}
	return false
}

// isSingle reports whether a reply needs a message of its own. At a full quota, the server would have a coalesced checkpoint
// repeated, which would hold up the outcomes that free the quota.
func (r *Reply) isSingle() bool { return r.Lease.Plain || hasHeader(r.Headers, headerCheckpoint) }

// isRejected reports whether a reply had no effect. A lost lease does not count, because an earlier try may have ended it.
func (r *Reply) isRejected() bool {
	return r.Answer != "" && r.Answer != AnswerLeaseLost && r.Answer != AnswerCancelled
}

// manyReplies is the number of replies from which their sender also sends pulls, so that the server commits both together.
const manyReplies = 16

// hasFewSlots reports whether the worker has so few slots that it sends pulls with every message of replies. That saves the
// server a write for every one or two jobs.
func (w *Worker) hasFewSlots() bool { return w.config.Slots() < manyReplies }

// A replyLane coalesces the replies under one ack prefix.
type replyLane struct {
	prefix string
	// Renewals bypass the window, so that they never wait for results and journal entries.
	renewals, others transport.Coalescer[*Reply]
}

// Measure implements [transport.Coalescable].
func (r *Reply) Measure() (count, bytes int) { return 1, r.size() }

func (r *Reply) size() int {
	return 3*wire.FieldPrefix + len(r.Lease.AckSubject) + len(r.Headers) + len(r.Body)
}

func (r *Reply) isRenewal() bool {
	return r.Body == "+WPI" && !hasHeader(r.Headers, HeaderOutput) && !hasHeader(r.Headers, headerCheckpoint)
}

// maxReadTime is the longest wait for a page. A busy server may need that for a large one, and quick repeats keep it busy.
const maxReadTime = 16 * time.Second

// nextTimeout returns how long the next try of a message waits for its answer. err is the outcome of the last try.
func nextTimeout(last time.Duration, replies []*Reply, err error) time.Duration {
	if errors.Is(err, nats.ErrTimeout) && slices.ContainsFunc(replies, (*Reply).readsPage) {
		return min(2*last, maxReadTime)
	}
	return last
}

// readsPage reports whether a reply asks for a page of a journal or of a batch's results.
func (r *Reply) readsPage() bool {
	return strings.HasPrefix(r.Body, "+READ ") || strings.HasPrefix(r.Body, "+RESULTS ")
}

// replyLane returns the lane for an ack prefix, which changes only with the configuration of the NATS account.
func (w *Worker) replyLane(prefix string) *replyLane {
	lane := w.replies.Load()
	if lane == nil || lane.prefix != prefix {
		lane = &replyLane{prefix: prefix}
		subject := prefix + ".many"
		lane.renewals.Limit, lane.renewals.Woken = w.conn.PackLimit, &w.starting
		lane.renewals.Send = func(replies []*Reply) { w.deliverReplies(subject, replies) }
		lane.others.Limit, lane.others.Woken = w.conn.PackLimit, &w.starting
		lane.others.Send = func(replies []*Reply) {
			freesManySlots := len(replies) >= manyReplies || w.hasFewSlots()
			if freesManySlots && !transport.IsClosed(w.cancelled) && w.conn.CheckReady() == nil {
				_ = w.sendPulls() // keepPulling repeats them
			}
			w.deliverReplies(subject, replies)
		}
		w.replies.Store(lane)
	}
	return lane
}

// Send implements [Sender].
func (w *Worker) Send(r *Reply) {
	w.unanswered.Add(1)
	switch l := r.Lease; {
	case r.isSingle():
		go w.deliverReplies(l.AckSubject, []*Reply{r})
	case r.isRenewal():
		l.replies.renewals.Add(r)
	default:
		l.replies.others.Add(r)
	}
	if hasHeader(r.Headers, HeaderHold) { // the held jobs would reach the same upstream
		w.returnHeld(time.Now())
	}
}

// replyBacklog returns the outcomes and journal entries that wait for a message, and their size.
func (w *Worker) replyBacklog() (replies []*Reply, bytes int) {
	if lane := w.replies.Load(); lane != nil {
		return lane.others.Backlog()
	}
	return nil, 0
}

// deliverReplies repeats replies until each is answered, or the worker has stopped.
func (w *Worker) deliverReplies(subject string, replies []*Reply) {
	timeout := transport.AnswerTimeout
	for try := 0; ; try++ {
		sent := time.Now()
		answers, err := w.sendRepliesOnce(subject, replies, timeout)
		timeout = nextTimeout(timeout, replies, err)
		if errors.Is(err, transport.ErrSplit) {
			w.deliverReplies(subject, replies[:len(replies)/2])
			replies = replies[len(replies)/2:]
			continue
		}
		w.noteReplies(err, time.Since(sent))
		var again []*Reply
		for i, r := range replies {
			r.sent = sent
			if err == nil && string(answers[i]) != answerAgain {
				w.completeReply(r, string(answers[i]))
			} else {
				r.Repeated = r.Repeated || !errors.Is(err, transport.ErrDisconnected)
				again = append(again, r)
			}
		}
		w.signalWake()
		progressed := len(again) < len(replies)
		replies = again
		if len(replies) == 0 {
			return
		}
		if progressed {
			continue
		}
		fatal := err != nil && !errors.Is(err, transport.ErrTemporary)
		if fatal {
			w.owner.Abort(err)
		}
		if fatal || w.halted.Load() || !w.sleepUnlessStopped(transport.Backoff(try)) {
			for _, r := range replies {
				w.completeReply(r, AnswerStopped)
			}
			return
		}
	}
}

// noteReplies updates the worker's health and its round trip with the outcome of a message of replies.
func (w *Worker) noteReplies(err error, took time.Duration) {
	if err == nil {
		w.mu.Lock()
		addToAverage(&w.ahead.roundTrip, min(took, maxHold))
		w.mu.Unlock()
	}
	if !errors.Is(err, nats.ErrNoResponders) && !errors.Is(err, nats.ErrTimeout) {
		w.health.replies.set(nil)
		return
	}
	w.health.replies.setAfter(leaderlessAfter, ErrNoLeader)
	if errors.Is(err, nats.ErrNoResponders) || w.health.replies.failure() != nil {
		w.mayHaveChanged.Store(true)
	}
}

func (w *Worker) completeReply(r *Reply, answer string) {
	r.Answer = answer
	r.Done(r)
	w.unanswered.Add(-1)
}

// sendRepliesOnce sends replies once, and returns an answer for each.
func (w *Worker) sendRepliesOnce(subject string, replies []*Reply, timeout time.Duration) ([][]byte, error) {
	size := 0
	for _, r := range replies {
		size += r.size()
	}
	if size > w.conn.BodyLimit() {
		if len(replies) > 1 {
			return nil, transport.ErrSplit
		}
		return [][]byte{[]byte(AnswerTooLarge)}, nil
	}
	var f *transport.Flight
	if !replies[0].isRenewal() {
		f = w.conn.Admit(w.baseCtx, size)
	}
	answer, err := w.conn.Request(w.baseCtx, w.encodeReplies(subject, replies, size), timeout, f)
	switch {
	case errors.Is(err, nats.ErrMaxPayload): // it has just fallen
		return nil, fmt.Errorf("%w: %w", transport.ErrTemporary, nats.ErrMaxPayload)
	case err != nil:
		return nil, err
	case replies[0].isSingle():
		return [][]byte{answer.Data}, nil
	}
	answers := wire.SplitFields(answer.Data, len(replies))
	if answers == nil || answer.Header.Get(wire.HeaderJobs) == "" {
		err = fmt.Errorf("%w: the server answered a worker's replies with %.200q", transport.ErrTemporary, answer.Data)
		w.owner.Warn(err)
	}
	return answers, err
}

// encodeReplies returns the message for replies of a total size.
func (w *Worker) encodeReplies(subject string, replies []*Reply, size int) *nats.Msg {
	if r := replies[0]; r.isSingle() {
		return &nats.Msg{Subject: subject, Header: wire.ParseHeaders(r.Headers), Data: []byte(r.Body)}
	}
	body := make([]byte, 0, size)
	for _, r := range replies {
		body = wire.AppendField(body, r.Lease.AckSubject)
		body = wire.AppendField(body, r.Headers)
		body = wire.AppendField(body, r.Body)
	}
	header := nats.Header{wire.HeaderJobs: {strconv.Itoa(len(replies))}, headerWorker: {w.config.Name}}
	return &nats.Msg{Subject: subject, Header: header, Data: body}
}
