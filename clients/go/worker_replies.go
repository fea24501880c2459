package holdfast

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// answerAbandoned stands for the answer to a reply that the worker has stopped repeating.
const answerAbandoned = "the worker has stopped"

// manyReplies is the number of replies from which their sender also sends pulls, so that the server commits both together.
const manyReplies = 16

// hasFewSlots reports whether the worker has so few slots that it sends pulls with every message of replies. That saves the
// server a write for every one or two jobs.
func (w *worker) hasFewSlots() bool { return w.slots() < manyReplies }

// A replyLane coalesces the replies under one ack prefix.
type replyLane struct {
	prefix string
	// Renewals bypass the window, so that they never wait for results and journal entries.
	renewals, others transport.Coalescer[*reply]
}

func (r *reply) Measure() (count, bytes int) { return 1, r.size() }

func (r *reply) size() int {
	return 3*wire.FieldPrefix + len(r.job.ackSubject) + r.headers.size() + len(r.body)
}

func (r *reply) isRenewal() bool {
	return r.body == "+WPI" && r.headers.get(hdrOutput) == ""
}

// replyLane returns the lane for an ack prefix, which changes only with the configuration of the NATS account.
func (w *worker) replyLane(prefix string) *replyLane {
	lane := w.replies.Load()
	if lane == nil || lane.prefix != prefix {
		lane = &replyLane{prefix: prefix}
		subject := prefix + ".many"
		lane.renewals.Limit, lane.renewals.Woken = w.conn.PackLimit, &w.starting
		lane.renewals.Send = func(replies []*reply) { w.deliverReplies(subject, replies) }
		lane.others.Limit, lane.others.Woken = w.conn.PackLimit, &w.starting
		lane.others.Send = func(replies []*reply) {
			if (len(replies) >= manyReplies || w.hasFewSlots()) && !isClosed(w.cancelled) && w.conn.CheckReady() == nil {
				_ = w.sendPulls() // keepPulling repeats them
			}
			w.deliverReplies(subject, replies)
		}
		w.replies.Store(lane)
	}
	return lane
}

func (w *worker) send(r *reply) {
	w.unanswered.Add(1)
	if lane := r.job.lease.replies; r.isRenewal() {
		lane.renewals.Add(r)
	} else {
		lane.others.Add(r)
	}
	if r.headers.get(hdrHold) != "" { // the held jobs would reach the same upstream
		w.returnHeld(time.Now())
	}
}

// replyBacklog returns the outcomes and journal entries that wait for a message, and their size.
func (w *worker) replyBacklog() (replies []*reply, bytes int) {
	if lane := w.replies.Load(); lane != nil {
		return lane.others.Backlog()
	}
	return nil, 0
}

// deliverReplies repeats replies until each is answered, or the worker has stopped.
func (w *worker) deliverReplies(subject string, replies []*reply) {
	for try := 0; ; try++ {
		sent := time.Now()
		answers, err := w.sendRepliesOnce(subject, replies)
		if errors.Is(err, transport.ErrSplit) {
			w.deliverReplies(subject, replies[:len(replies)/2])
			replies = replies[len(replies)/2:]
			continue
		}
		w.noteReplies(err, time.Since(sent))
		var again []*reply
		for i, r := range replies {
			r.sent = sent
			if err == nil && string(answers[i]) != answerAgain {
				w.completeReply(r, string(answers[i]))
			} else {
				r.repeated = r.repeated || !errors.Is(err, transport.ErrDisconnected)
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
			w.abort(err)
		}
		if fatal || !w.sleepUnlessStopped(transport.Backoff(try)) {
			for _, r := range replies {
				w.completeReply(r, answerAbandoned)
			}
			return
		}
	}
}

// noteReplies updates the worker's health and its round trip with the outcome of a message of replies.
func (w *worker) noteReplies(err error, took time.Duration) {
	if err == nil {
		w.mu.Lock()
		addToAverage(&w.ahead.roundTrip, min(took, maxHold))
		w.mu.Unlock()
	}
	if !errors.Is(err, nats.ErrNoResponders) && !errors.Is(err, nats.ErrTimeout) {
		w.health.replies.set(nil)
		return
	}
	w.health.replies.setAfter(leaderlessAfter, errNoLeader)
	if errors.Is(err, nats.ErrNoResponders) || w.health.replies.failure() != nil {
		w.needsRedeclare.Store(true)
	}
}

func (w *worker) completeReply(r *reply, answer string) {
	r.answer = answer
	r.done(r)
	w.unanswered.Add(-1)
}

// sendRepliesOnce sends replies once, and returns an answer for each.
func (w *worker) sendRepliesOnce(subject string, replies []*reply) ([][]byte, error) {
	size := 0
	for _, r := range replies {
		size += r.size()
	}
	if size > w.conn.BodyLimit() {
		if len(replies) > 1 {
			return nil, transport.ErrSplit
		}
		return [][]byte{[]byte(answerTooLarge)}, nil
	}
	body := make([]byte, 0, size)
	for _, r := range replies {
		body = wire.AppendField(body, r.job.ackSubject)
		body = r.headers.appendField(body)
		body = wire.AppendField(body, r.body)
	}
	header := nats.Header{hdrJobs: {strconv.Itoa(len(replies))}, hdrWorker: {w.Name}}
	var f *transport.Flight
	if !replies[0].isRenewal() {
		f = w.conn.Admit(w.baseCtx, size)
	}
	answer, err := w.conn.Request(w.baseCtx, &nats.Msg{Subject: subject, Header: header, Data: body}, transport.AnswerTimeout, f)
	if errors.Is(err, nats.ErrMaxPayload) { // it has just fallen
		return nil, fmt.Errorf("%w: %w", transport.ErrTemporary, nats.ErrMaxPayload)
	} else if err != nil {
		return nil, err
	}
	answers := wire.SplitFields(answer.Data, len(replies))
	if answers == nil || answer.Header.Get(hdrJobs) == "" {
		err = fmt.Errorf("%w: the server answered a worker's replies with %.200q", transport.ErrTemporary, answer.Data)
		w.report(nil, err)
	}
	return answers, err
}
