package worker

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// pullExpiry is the lifetime of a pull. The server reports a pull that a leader change has lost, so this only bounds
	// the pause if that report is lost too.
	pullExpiry = 10 * time.Second
	// probeExpiry replaces it after a failure, so that an idle worker soon notices the recovery.
	probeExpiry = time.Second
	// pullMargin is how long after its expiry a pull without a status counts as lost.
	pullMargin = 2 * time.Second
	// maxBatch bounds the buffer of one pull, and maxStatuses is the room for statuses in it.
	maxBatch    = 1024
	maxStatuses = 8
	// rejectedPause follows a pull that the server has rejected.
	rejectedPause = 2 * time.Second
)

// pull asks for up to free jobs, and calls start for each. It returns when no more can arrive.
//
// A worker has one pull at a time, with an inbox of its own. Closing the inbox ends the pull whatever the server believes,
// so a late status or a leader change cannot bring more jobs than there are slots.
func (w *worker) pull(ctx context.Context, free int, start func(*lease)) {
	disconnected := w.nc.StatusChanged(nats.RECONNECTING, nats.CLOSED)
	defer w.nc.RemoveStatusListener(disconnected)
	if w.nc.IsReconnecting() {
		w.readiness.noteResult(pullRequest, w.unavailable(nats.ErrDisconnected))
		sleep(ctx, retryPause)
		return
	}
	left, expiry := w.pullLimits(free)
	inbox := make(chan *nats.Msg, left+maxStatuses)
	w.pulls++
	sub, err := w.nc.ChanSubscribe(w.inbox+"."+strconv.Itoa(w.pulls), inbox)
	if err == nil {
		request := fmt.Appendf(nil, `{"batch":%d,"expires":%d,"holdfast_worker":%s,"holdfast_default_ids":true}`,
			left, expiry.Nanoseconds(), w.nameJSON)
		err = w.nc.PublishRequest(w.subject(jsapi.VerbConsumerNext), sub.Subject, request)
	}
	if err != nil {
		_ = sub.Unsubscribe() // no pull was sent, and sub may be nil
		w.pullFailed(ctx, err)
		return
	}

	var status string
	receive := func(m *nats.Msg) {
		if delivery, ok := jsapi.ParseAckReply(m.Reply); !ok {
			status = strings.TrimSpace(m.Header.Get("Status") + " " + m.Header.Get("Description"))
		} else if left > 0 {
			left--
			w.readiness.noteServed()
			start(w.newLease(m, &delivery))
		}
	}
	lost := make(chan struct{})
	overdue := time.AfterFunc(expiry+pullMargin, func() {
		w.recheckConsumer()
		w.sender.flush(ctx) // on a slow link, jobs may still be arriving
		close(lost)
	})
	defer overdue.Stop()
	for open := true; open && left > 0 && status == ""; {
		select {
		case m := <-inbox:
			receive(m)
		case <-lost:
			w.readiness.noteResult(pullRequest, w.unavailable(nats.ErrTimeout))
			open = false
		case <-disconnected:
			open = false
		case <-ctx.Done():
			open = false
		}
	}
	// Jobs may be on their way until the server has seen the end of the subscription. It takes later ones back.
	if left > 0 && w.nc.IsConnected() && sub.Drain() == nil {
		_ = w.nc.Flush() // if the connection fails, so does the delivery, and its lease expires
	}
	_ = sub.Unsubscribe() // fails if it has ended already
	for len(inbox) > 0 {
		receive(<-inbox)
	}
	w.afterStatus(ctx, status)
}

// pullLimits returns the size and the lifetime of the next pull.
func (w *worker) pullLimits(free int) (batch int, expiry time.Duration) {
	consumer := w.consumer.Load()
	expiry = pullExpiry
	if w.readiness.isFailing() {
		expiry = probeExpiry
	}
	return atMost(min(free, maxBatch), consumer.MaxRequestBatch), atMost(expiry, consumer.MaxRequestExpires)
}

// afterStatus waits for as long as the status that ended a pull requires.
func (w *worker) afterStatus(ctx context.Context, status string) {
	switch status {
	case "", jsapi.StatusLeadershipChange:
	case jsapi.StatusRequestTimeout:
		w.readiness.noteServed()
	case jsapi.StatusNoResponders, jsapi.StatusServerShutdown, jsapi.StatusConsumerDeleted, jsapi.StatusInterestExpired:
		w.readiness.noteResult(pullRequest, w.unavailable(fmt.Errorf("status %s", status)))
		w.recheckConsumer()
		sleep(ctx, retryPause)
	default:
		w.pullFailed(ctx, fmt.Errorf("the server replied %q", status))
	}
}

func (w *worker) pullFailed(ctx context.Context, err error) {
	if isClosed(err) {
		w.fail(err)
	} else {
		err = fmt.Errorf("pulling jobs: %w", err)
		w.OnError(err)
		w.readiness.noteResult(pullRequest, err)
		w.recheckConsumer()
	}
	sleep(ctx, rejectedPause)
}

// atMost applies a limit of the consumer, which is 0 if it has none.
func atMost[T int | time.Duration](value, limit T) T {
	if limit > 0 {
		return min(value, limit)
	}
	return value
}
