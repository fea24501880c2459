package worker

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// maxRenewEvery is the longest time between two renewals, and so until a cancellation is noticed.
	maxRenewEvery = 5 * time.Second
	// firstRenewal comes early, because it tells the server which worker has the job. So does the one after a failure.
	firstRenewal = time.Second
	// minRenewEvery bounds the rate of progress reports.
	minRenewEvery = 100 * time.Millisecond
)

// A lease is one delivery, from its arrival until the server has confirmed its outcome.
type lease struct {
	w        *worker
	job      *Job
	subject  string    // for replies
	deadline time.Time // zero without Holdfast-Timeout
	lost     atomic.Bool
	renewed  atomic.Pointer[time.Time] // when the last confirmed renewal was sent, or else the job arrived
	err      error                     // the handler's, once the run is done
	log      runLog
}

func (w *worker) newLease(m *nats.Msg, delivery *jsapi.AckReply) *lease {
	l := &lease{w: w, job: newJob(m, delivery), subject: m.Reply}
	l.job.lease = l
	l.renewed.Store(new(time.Now()))
	if timeout, err := jsapi.ParseDuration(header(m, jsapi.HdrJobTimeout)); err == nil && timeout > 0 {
		l.deadline = time.Now().Add(timeout)
	}
	return l
}

// run runs the job, sends its outcome, and calls done. That gets an error if the job failed, or its outcome was not
// confirmed. If the handler is abandoned, another goroutine calls done, and run may never return.
func (l *lease) run(jobs context.Context, done func(error)) {
	ctx, cancel := context.WithCancelCause(jobs)
	defer cancel(nil)

	// Renewals continue until the outcome is confirmed. They hold a cancelled job's key, and cover a slow ack.
	var renewing sync.WaitGroup
	held, release := context.WithCancel(context.WithoutCancel(jobs))
	renewing.Go(func() { l.renew(held, cancel) })
	l.log.lease = l
	l.log.start = func() { renewing.Go(func() { l.log.send(held) }) }
	finish := func(err error) {
		release()
		renewing.Wait()
		done(err)
	}

	if !l.deadline.IsZero() {
		var stop context.CancelFunc
		ctx, stop = context.WithDeadline(ctx, l.deadline)
		defer stop()
	}
	var decided atomic.Bool
	unwatch := context.AfterFunc(ctx, func() {
		if cause := l.awaitOverdue(held, context.Cause(ctx)); cause != nil && !decided.Swap(true) {
			l.log.finish()
			finish(l.abandon(jobs, cause))
		}
	})
	l.call(ctx, func(result []byte, err error) {
		if unwatch(); decided.Swap(true) {
			l.finishAbandoned(jobs, result, err)
			return
		}
		l.err = err
		cause := context.Cause(ctx)
		l.sendHold(jobs)
		l.log.finish()
		finish(l.report(jobs, result, cause))
	})
}

// report sends the outcome of a handler that has returned. cause is why it was told to stop, if it was.
func (l *lease) report(jobs context.Context, result []byte, cause error) error {
	snooze, snoozed := errors.AsType[snoozeError](l.err)
	wait, waits := errors.AsType[waitError](l.err)
	signal, awaits := errors.AsType[signalError](l.err)
	_, saves := errors.AsType[checkpointError](l.err)
	switch {
	case l.err == nil:
		return l.ack(jobs, result)
	case errors.Is(cause, errNotRenewed): // after an outage of the cluster, the lease is still ours
		return errors.Join(withCause(cause, l.err), l.snooze(jobs, 0))
	case errors.Is(cause, context.DeadlineExceeded), errors.Is(cause, ErrLeaseLost) && l.lost.Load():
		// The attempt has failed already. The nak says that the job has stopped, so that its retry or its key can go on.
		_ = l.fail(jobs, errors.New(l.err.Error())) // without it, they wait until the lease ends
		return withCause(cause, l.err)
	case errors.Is(cause, ErrLeaseLost): // the consumer or the connection is gone
		return withCause(cause, l.err)
	case waits && !errors.Is(cause, ErrCancelled):
		return l.wait(jobs, wait)
	case awaits && !errors.Is(cause, ErrCancelled):
		return l.suspend(jobs, l.signalMessage(signal.name, signal.timeout))
	case snoozed && saves && !errors.Is(cause, ErrCancelled):
		return l.suspend(jobs, l.message(jsapi.ReplySnooze+" "+snooze.delay.String()))
	case snoozed, errors.Is(cause, ErrShutdown):
		return l.snooze(jobs, snooze.delay)
	case errors.Is(cause, ErrCancelled):
		return l.fail(jobs, l.err)
	}
	if err := l.fail(jobs, l.err); err != nil {
		return fmt.Errorf("%w; the job had failed: %w", err, l.err)
	}
	return l.err
}

// withCause returns the error of a handler that was told to stop.
func withCause(cause, err error) error {
	switch {
	case errors.Is(cause, context.DeadlineExceeded):
		return fmt.Errorf("the job exceeded its %s: %w", jsapi.HdrJobTimeout, err)
	case errors.Is(err, cause):
		return err
	}
	return fmt.Errorf("%w: %w", cause, err)
}

var errGoexit = errors.New("the handler ended its goroutine without returning")

// call runs the handler, unless ctx has ended, and then calls ended. A panic or runtime.Goexit becomes an error.
func (l *lease) call(ctx context.Context, ended func(result []byte, err error)) {
	var result []byte
	err := errGoexit
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("panic: %v\n%s", r, debug.Stack())
		}
		ended(result, err)
	}()
	if ctx.Err() != nil {
		err = context.Cause(ctx)
		return
	}
	result, err = l.w.handle(ctx, l.job)
}

// renew extends the lease and reports progress until ctx ends. It calls stop if the handler should return.
func (l *lease) renew(ctx context.Context, stop context.CancelCauseFunc) {
	var guarding sync.WaitGroup
	defer guarding.Wait()
	unguarded := !l.w.OutlastOutages
	for sent, pause := time.Now(), firstRenewal; ; {
		every := min(l.w.consumer.Load().AckWait/3, maxRenewEvery)
		select {
		case <-time.After(time.Until(sent.Add(min(every, pause)))):
		case <-l.job.changed:
			sleep(ctx, time.Until(sent.Add(min(every, minRenewEvery))))
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
		if unguarded { // only now, because most jobs end before their first renewal
			unguarded = false
			guarding.Go(func() { l.guard(ctx, stop) })
		}
		sent, pause = time.Now(), maxRenewEvery
		reply, err := l.request(ctx, l.message(jsapi.ReplyProgress), every)
		switch {
		case err != nil: // the next leader restarts the lease
			pause = firstRenewal
		case reply == jsapi.ReplyErrCancelled:
			stop(ErrCancelled)
		case reply == jsapi.ReplyErrLeaseLost: // renewals continue, and tell the server that the job is still stopping
			l.lost.Store(true)
			l.w.recheckConsumer()
			// The server's timeout starts a little before the deadline of the handler, which is the better cause.
			if l.deadline.IsZero() || time.Until(l.deadline) > minRenewEvery {
				stop(ErrLeaseLost)
			}
		default:
			l.renewed.Store(new(sent))
		}
	}
}

// message returns a reply to the job.
func (l *lease) message(body string) *nats.Msg {
	m := &nats.Msg{Subject: l.subject, Header: nats.Header{}, Data: []byte(body)}
	m.Header.Set(jsapi.HdrJobWorker, l.w.name)
	l.job.addProgress(m.Header)
	l.log.addEnd(m.Header)
	return m
}

// request sends one reply to the job, and returns the body of the server's answer.
func (l *lease) request(ctx context.Context, m *nats.Msg, timeout time.Duration) (string, error) {
	answer, err := l.w.sender.request(ctx, m, timeout)
	if err == nil && answer.Header.Get("Status") != "" {
		err = fmt.Errorf("the server replied %s %s", answer.Header.Get("Status"), answer.Header.Get("Description"))
	}
	if err != nil {
		if ctx.Err() == nil {
			l.w.recheckConsumer()
		}
		return "", err
	}
	return string(answer.Data), nil
}
