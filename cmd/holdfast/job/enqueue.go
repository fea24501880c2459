package job

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	maxCoalesced    = 1000
	maxCoalescedLen = 32 << 20
	// targetBody is the size up to which jobs share a message at first. It passes a slow link in seconds. The size doubles,
	// up to maxTargetBody, while messages are confirmed within quickReply.
	targetBody, maxTargetBody = 160 << 10, 4 << 20
	quickReply                = 100 * time.Millisecond
	// lengthSize is that of the length before each field.
	lengthSize = 4
	// envelopeSize is enough for the headers of a coalesced message.
	envelopeSize = 128
	// enqueueTimeout is short, because a message whose leader dies is noticed only by its timeout.
	enqueueTimeout = 5 * time.Second
)

// An enqueuer stores jobs with the same subject and headers. It sends coalesced messages, which are safe to repeat.
type enqueuer struct {
	*natsclient.Client
	subject, headers string
	// timeout is how long a message is repeated.
	timeout time.Duration
	// target starts as targetBody, and follows the speed of the link.
	target int
	// wasSplit is set once a node has rejected a message as too large. The target then only falls.
	wasSplit bool
}

// enqueued is the outcome of one job.
type enqueued struct {
	Line      int    `json:"line,omitempty"`
	Seq       uint64 `json:"seq"`
	Duplicate bool   `json:"duplicate,omitempty"`
	rejection error
	queueID   string
}

func (e *enqueuer) maxBody() int { return min(int(e.Conn.MaxPayload())-envelopeSize, maxCoalescedLen) }

func (e *enqueuer) entrySize(payload int) int { return 2*lengthSize + len(e.headers) + payload }

func (e *enqueuer) maxPayload() int { return e.maxBody() - e.entrySize(0) }

func (e *enqueuer) tooLarge(what string) error {
	return fmt.Errorf("%s exceeds the limit of %d bytes; store the data elsewhere, or raise the server's max_payload",
		what, e.maxPayload())
}

// enqueue stores jobs in order, one message at a time, and returns an outcome for each. An error applies to the jobs after
// those that have one.
func (e *enqueuer) enqueue(ctx context.Context, payloads [][]byte) (outcomes []enqueued, err error) {
	for len(payloads) > 0 {
		count, size := 1, e.entrySize(len(payloads[0]))
		for limit := min(e.target, e.maxBody()); count < len(payloads) && size+e.entrySize(len(payloads[count])) <= limit; {
			count, size = count+1, size+e.entrySize(len(payloads[count]))
		}
		began := time.Now()
		stored, err := e.enqueueMessage(ctx, payloads[:count])
		switch {
		case errors.Is(err, errSplit):
			e.target, e.wasSplit = size/2, true
		case err != nil:
			return outcomes, err
		default:
			outcomes, payloads = append(outcomes, stored...), payloads[count:]
			e.adjustTarget(size, time.Since(began))
		}
	}
	return outcomes, nil
}

// adjustTarget takes the size of a confirmed message, and how long that took.
func (e *enqueuer) adjustTarget(size int, took time.Duration) {
	switch {
	case took > quickReply:
		e.target = min(e.target, max(size/2, targetBody))
	case !e.wasSplit:
		e.target = max(e.target, min(2*size, maxTargetBody))
	}
}

// errSplit means that a message stored nothing, because of its size. A node behind another NATS server may accept less than
// the connection's max_payload.
var errSplit = errors.New("the message is too large")

// enqueueMessage stores the jobs of one message. It sends a job again if that alone got a temporary error.
func (e *enqueuer) enqueueMessage(ctx context.Context, payloads [][]byte) ([]enqueued, error) {
	outcomes, pending := make([]enqueued, len(payloads)), make([]int, len(payloads))
	for i := range pending {
		pending[i] = i
	}
	for began := time.Now(); len(pending) > 0; {
		sent, err := e.send(ctx, payloads, pending)
		if errors.Is(err, errNotSent) && len(pending) < len(payloads) { // the others are stored
			sent, err = slices.Repeat([]enqueued{{rejection: err}}, len(pending)), nil
		}
		if err != nil {
			return nil, err
		}
		var again []int
		for i, index := range pending {
			outcomes[index] = sent[i]
			if isTemporary(sent[i].rejection) && time.Since(began) < e.timeout {
				again = append(again, index)
			}
		}
		pending = again
		if len(pending) > 0 {
			pause(ctx)
		}
	}
	return outcomes, nil
}

// send repeats one message, with the payloads at the indexes, until it gets a reply.
func (e *enqueuer) send(ctx context.Context, payloads [][]byte, indexes []int) ([]enqueued, error) {
	m := natsclient.NewCoalesced(e.subject, len(indexes))
	for _, i := range indexes {
		m.Data = natsclient.AppendJob(m.Data, e.headers, payloads[i])
	}
	var reply natsclient.CoalescedReply
	sent, err := e.repeat(ctx, m, &reply)
	tooLargeToSend := errors.Is(err, nats.ErrMaxPayload) && !sent
	tooLarge := jsapi.IsCode(err, jsapi.CodeStreamMessageExceedsMaximum) || tooLargeToSend
	switch {
	case tooLarge && len(indexes) == len(payloads) && len(indexes) > 1:
		return nil, errSplit
	case tooLarge:
		return slices.Repeat([]enqueued{{rejection: err}}, len(indexes)), nil
	case isTemporary(err) && !sent:
		return nil, fmt.Errorf("%w within %s: %w", errNotSent, e.timeout, err)
	case isTemporary(err):
		return nil, fmt.Errorf(`the cluster did not confirm within %s, so the jobs may or `+
			`may not be stored; check "holdfast cluster status" and "holdfast job ls"`, e.timeout)
	case err != nil:
		return nil, err
	}
	return readOutcomes(&reply, len(indexes))
}

var errNotSent = errors.New("not stored, because the queue was not reached")

// repeat sends a message until it has a final reply or the time is up. It also reports whether a try may have reached the
// queue.
func (e *enqueuer) repeat(ctx context.Context, m *nats.Msg, reply *natsclient.CoalescedReply) (sent bool, err error) {
	err = retry(ctx, e.timeout, func() error {
		bounded, cancel := context.WithTimeout(ctx, e.timeout+natsclient.TransferTime(len(m.Data)))
		defer cancel()
		answer, err := e.Uploader.Request(bounded, m, enqueueTimeout)
		wasWritten := !errors.Is(err, nats.ErrReconnectBufExceeded) && !errors.Is(err, nats.ErrMaxPayload)
		sent = sent || wasWritten
		if err == nil && len(answer.Data) == 0 { // a status, which reports an overload
			err = nats.ErrNoResponders
		}
		if err != nil {
			return e.Explain(ctx, e.subject, err)
		}
		return jobclient.DecodeReply(answer.Data, reply)
	})
	return sent, err
}

func readOutcomes(reply *natsclient.CoalescedReply, count int) ([]enqueued, error) {
	stored, err := reply.Outcomes(count)
	outcomes := make([]enqueued, len(stored))
	for i, job := range stored {
		outcomes[i] = enqueued{Seq: job.Seq, Duplicate: job.Duplicate, rejection: job.Err, queueID: job.QueueID}
	}
	return outcomes, err
}
