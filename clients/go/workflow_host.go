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

	"github.com/holdfast-mq/holdfast/clients/go/loop"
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
	read, err := h.readJournal()
	if err != nil {
		return nil, err
	}
	for _, page := range read.pages {
		saved.addLines(page)
	}
	var linger time.Duration
	if h.client.isTestClient() {
		linger = testLinger
	}
	h.engine = newEngine(h.lease.Context(), h, saved, linger)
	h.engine.options = h.handler.options
	h.engine.finishesByDefault = h.handler.options.onReplace == "" && h.Header(hdrUnique) != ""
	err = h.engine.runHandler(func() (err error) {
		result, err = h.handler.run(ctx, h.Job)
		return err
	})
	if mayRunAgain := err != nil && !errors.As(err, new(loop.PermanentError)); mayRunAgain && read.bytes > minCachedBytes {
		h.client.journals.put(journalKey{h.Queue, h.Seq}, read)
	}
	return result, err
}

// readJournal returns the lines that the job had at its delivery. It reads those that are not inline or cached.
func (h jobHost) readJournal() (lines journalLines, err error) {
	count, inline, _ := strings.Cut(h.Header(hdrJournal), " ")
	length, _ := strconv.Atoi(count)
	if page, err := base64.StdEncoding.DecodeString(inline); err == nil {
		lines.add(string(page))
	}
	// A line has its time, so an equal last line proves that the cached journal is the start of this one.
	if cached := h.client.journals.take(journalKey{h.Queue, h.Seq}); lines.count < cached.count && cached.count <= length {
		page, err := h.requestLines(cached.count-1, "")
		if err != nil {
			return lines, err
		}
		if rest, isSame := strings.CutPrefix(page, cached.last()); isSame {
			lines = cached
			lines.add(strings.Clone(rest))
		}
	}
	for lines.count < length {
		page, err := h.requestLines(lines.count, "")
		if page == "" {
			return lines, cmp.Or(err, fmt.Errorf("the job's journal ends after %d of %d entries", lines.count, length))
		}
		lines.add(page)
	}
	return lines, nil
}

// readPage adds the next entries to a journal, and reports whether there were any.
func (h jobHost) readPage(saved *journal, suffix string) (bool, error) {
	lines, err := h.requestLines(saved.length, suffix)
	saved.addLines(lines)
	return lines != "", err
}

func (h jobHost) requestLines(from int, suffix string) (string, error) {
	answer, err := h.request("+READ " + strconv.Itoa(from) + suffix)
	lines, ok := strings.CutPrefix(answer, answerLines)
	if !ok {
		return "", cmp.Or(err, fmt.Errorf("%w: reading the journal: %.200s", ErrRejected, answer))
	}
	return lines, nil
}

func (h jobHost) request(body string, keep ...string) (string, error) {
	if h.lease.Ended.Load() {
		return loop.AnswerStopped, cmp.Or(h.lease.Cause(), loop.ErrReturned)
	}
	return h.checkAnswer(h.lease.Await(body, "", keep...).Answer)
}

func (h jobHost) release(body string, keep ...string) (string, error) {
	if h.lease.Ended.Load() {
		return h.request(body) // which fails
	}
	h.lease.Suspending.Store(true)
	defer h.lease.Suspending.Store(false)
	if r := h.lease.Await(body, "", keep...); !h.endIfSuspended(r) {
		return h.checkAnswer(r.Answer)
	}
	return "", nil
}

// checkAnswer returns the answer, with the cause as an error if it shows that the run is over.
func (h jobHost) checkAnswer(answer string) (string, error) {
	if h.lease.StopIfRunOver(answer) {
		return answer, h.lease.Cause()
	}
	return answer, nil
}

func (h jobHost) wake(body string) { h.lease.Await(body, "") }

func (h jobHost) appendLimit() int { return h.client.conn.PackLimit() }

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
