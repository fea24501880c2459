package holdfast

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// testLinger lets a new goroutine reach its first call before a test client skips time.
const testLinger = time.Millisecond

// A jobHost is the engineHost of a job. It sends replies through the job's owner.
type jobHost struct{ *Job }

// runWorkflow reads the job's journal, and calls the handler with an engine.
func (h jobHost) runWorkflow(ctx context.Context) (result []byte, err error) {
	saved := newJournal()
	data, err := base64.StdEncoding.DecodeString(h.Header(hdrCheckpoint))
	if err != nil || !saved.addCheckpoint(data) {
		return nil, unreadablef("the job's checkpoint does not hold steps: %.100q", data)
	}
	count, inline, _ := strings.Cut(h.Header(hdrJournal), " ")
	if lines, err := base64.StdEncoding.DecodeString(inline); err == nil {
		saved.addLines(string(lines))
	}
	for length, _ := strconv.Atoi(count); saved.length < length; {
		if more, err := h.readPage(saved, ""); !more {
			return nil, cmp.Or(err, fmt.Errorf("the job's journal ends after %d of %d entries", saved.length, length))
		}
	}
	var linger time.Duration
	if h.client.isTestClient() {
		linger = testLinger
	}
	h.engine = newEngine(&h.ctx, h, saved, linger)
	h.engine.options = h.handler.options
	h.engine.finishesByDefault = h.handler.options.onReplace == "" && h.Header(hdrUnique) != ""
	err = h.engine.runHandler(func() (err error) {
		result, err = h.handler.run(ctx, h.Job)
		return err
	})
	return result, err
}

// readPage adds the next entries to a journal, and reports whether there were any.
func (h jobHost) readPage(saved *journal, suffix string) (bool, error) {
	answer, err := h.request("+READ " + strconv.Itoa(saved.length) + suffix)
	lines, ok := strings.CutPrefix(answer, answerLines)
	if !ok {
		return false, cmp.Or(err, fmt.Errorf("%w: reading the journal: %.200s", ErrRejected, answer))
	}
	saved.addLines(lines)
	return lines != "", nil
}

func (h jobHost) request(body string, keep ...string) (string, error) {
	if h.ended.Load() {
		return answerAbandoned, cmp.Or(context.Cause(&h.ctx), errReturned)
	}
	return h.checkAnswer(h.awaitAnswer(body, nil, keep...).answer)
}

func (h jobHost) release(body string, keep ...string) (string, error) {
	if h.ended.Load() {
		return h.request(body) // which fails
	}
	h.lease.suspending.Store(true)
	defer h.lease.suspending.Store(false)
	if r := h.awaitAnswer(body, nil, keep...); !h.endIfSuspended(r) {
		return h.checkAnswer(r.answer)
	}
	return "", nil
}

// checkAnswer returns the answer, with the cause as an error if it shows that the run is over.
func (h jobHost) checkAnswer(answer string) (string, error) {
	if h.stopIfRunOver(answer) {
		return answer, context.Cause(&h.ctx)
	}
	return answer, nil
}

func (h jobHost) wake(body string) { h.awaitAnswer(body, nil) }

func (h jobHost) appendLimit() int { return h.client.conn.packLimit() }

func (h jobHost) draining() bool { return h.owner.draining() }

// warn logs a problem. An adviceError is logged only once per task and topic.
func (h jobHost) warn(err error) {
	type taskTopic struct{ queue, task, topic string }
	if advice := (adviceError{}); errors.As(err, &advice) {
		if _, repeated := h.client.warnedOnce.LoadOrStore(taskTopic{h.Queue, h.Task, advice.topic}, true); repeated {
			return
		}
	}
	h.owner.warn(h.Job, err)
}
