package holdfast

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
)

// answerAbandoned stands for the answer to a reply that the worker has stopped repeating.
const answerAbandoned = "the worker has stopped"

// manyReplies is from how many replies on their sender also pulls, so that the server commits both together. Fewer go first,
// because they may release the jobs that should run next.
const manyReplies = 16

// A replyLane coalesces the replies under one ack prefix.
type replyLane struct {
	coalescer[*reply]

	prefix string
}

func (r *reply) measure() (count, bytes int) {
	return 1, 3*fieldPrefix + len(r.job.ackSubject) + r.headers.size() + len(r.body)
}

// replyLane returns the lane for an ack prefix, which changes only with the configuration of the NATS account.
func (w *worker) replyLane(prefix string) *replyLane {
	lane := w.replies.Load()
	if lane == nil || lane.prefix != prefix {
		lane = &replyLane{prefix: prefix}
		subject := prefix + ".many"
		lane.conn, lane.woken = w.conn, &w.starting
		lane.send = func(replies []*reply) {
			if len(replies) >= manyReplies && w.conn.ready() == nil {
				_ = w.sendPulls() // keepPulling repeats them
			}
			w.deliver(subject, replies)
		}
		w.replies.Store(lane)
	}
	return lane
}

func (w *worker) send(r *reply) {
	w.unanswered.Add(1)
	r.job.lease.replies.add(r)
}

// deliver repeats replies until each is answered, or the worker has stopped.
func (w *worker) deliver(subject string, replies []*reply) {
	for try := 0; ; try++ {
		sent := time.Now()
		answers, err := w.exchange(subject, replies)
		var again []*reply
		for i, r := range replies {
			if r.sent = sent; err == nil && string(answers[i]) != answerAgain {
				w.answer(r, string(answers[i]))
			} else {
				r.repeated, again = r.repeated || !errors.Is(err, errDisconnected), append(again, r)
			}
		}
		w.notify()
		progressed := len(again) < len(replies)
		if replies = again; len(replies) == 0 {
			return
		} else if progressed {
			continue
		}
		if errors.Is(err, nats.ErrNoResponders) {
			w.suspect.Store(true)
		}
		fatal := err != nil && !errors.Is(err, errTransient)
		if fatal {
			w.abort(err)
		}
		if fatal || !w.pause(backoff(try)) {
			for _, r := range replies {
				w.answer(r, answerAbandoned)
			}
			return
		}
	}
}

func (w *worker) answer(r *reply, answer string) {
	r.answer = answer
	r.done(r)
	w.unanswered.Add(-1)
}

// exchange sends replies once, and returns an answer for each.
func (w *worker) exchange(subject string, replies []*reply) ([][]byte, error) {
	size := 0
	for _, r := range replies {
		_, bytes := r.measure()
		size += bytes
	}
	if len(replies) == 1 && size > w.conn.bodyLimit() {
		return [][]byte{[]byte(answerTooLarge)}, nil
	}
	body := make([]byte, 0, size)
	for _, r := range replies {
		body = appendField(r.headers.appendField(appendField(body, r.job.ackSubject)), r.body)
	}
	header := nats.Header{hdrJobs: {strconv.Itoa(len(replies))}, hdrWorker: {w.Name}}
	answer, err := w.conn.request(w.values, &nats.Msg{Subject: subject, Header: header, Data: body}, answerTimeout)
	if err != nil {
		return nil, err
	}
	answers := splitFields(answer.Data, len(replies))
	if answers == nil || answer.Header.Get(hdrJobs) == "" {
		err = fmt.Errorf("%w: the server answered a worker's replies with %.200q", errTransient, answer.Data)
		w.report(nil, err)
	}
	return answers, err
}
