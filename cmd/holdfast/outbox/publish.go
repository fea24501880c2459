package outbox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// ackTimeout is how long a publish waits for its PubAck, once it has reached the server.
const ackTimeout = 5 * time.Second

var errNoAck = errors.New(`the queue did not reply; check "holdfast cluster status"`)

// A publisher sends jobs in order, without waiting for each PubAck. It is safe for concurrent use.
type publisher struct {
	nc       *nats.Conn
	uploader *natsclient.Uploader
	log      *logger

	mu sync.Mutex
	// Each call of publishJobs gets the permission errors, which the server reports instead of a reply.
	listeners map[chan error]bool
}

func newPublisher(client *natsclient.Client, log *logger) *publisher {
	p := &publisher{nc: client.Conn, uploader: &client.Uploader, log: log, listeners: map[chan error]bool{}}
	client.Watch(log.line, func(err error) {
		log.warn(err.Error())
		p.mu.Lock()
		defer p.mu.Unlock()
		for listener := range p.listeners {
			select {
			case listener <- err:
			default: // the publish times out instead
			}
		}
	})
	return p
}

func (p *publisher) watchViolations(size int) (violations chan error, stop func()) {
	violations = make(chan error, size)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.listeners[violations] = true
	return violations, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.listeners, violations)
	}
}

// publishJobs sends the jobs, and sets the error of each.
func (p *publisher) publishJobs(ctx context.Context, jobs []*job) {
	violations, stop := p.watchViolations(len(jobs) + probeRows)
	defer stop()
	inbox, replies := p.nc.NewInbox()+".", make(chan *nats.Msg, 2*len(jobs))
	sub, err := p.nc.ChanSubscribe(inbox+"*", replies)
	defer func() { _ = sub.Unsubscribe() }() // fails if there is no subscription
	waiting := make(map[string]*job, len(jobs))
	for i, j := range jobs {
		j.msg.Reply, j.err = inbox+strconv.Itoa(i), err
		if err == nil {
			j.err = p.uploader.Publish(ctx, j.msg)
		}
		switch {
		case j.err == nil:
			waiting[j.msg.Reply], j.err = j, errNoAck
		case errors.Is(j.err, nats.ErrMaxPayload), errors.Is(j.err, nats.ErrBadHeaderMsg),
			errors.Is(j.err, nats.ErrBadSubject):
			j.err = invalidError{j.err}
		}
	}
	ctx, cancel := p.uploader.ReplyContext(ctx, ackTimeout)
	defer cancel()
	for len(waiting) > 0 {
		select {
		case m := <-replies:
			if j := waiting[m.Subject]; j != nil {
				j.err = readAck(m)
				delete(waiting, m.Subject)
			}
		case violation := <-violations:
			for reply, j := range waiting {
				if strings.Contains(violation.Error(), "Publish to "+strconv.Quote(j.msg.Subject)) {
					j.err = nats.ErrPermissionViolation
					delete(waiting, reply)
				}
			}
		case <-ctx.Done():
			if len(replies) == 0 { // rows whose PubAcks have arrived must still be deleted
				return
			}
		}
	}
}

// readAck returns nil if the job is stored, now or by an earlier publish.
func readAck(m *nats.Msg) error {
	if m.Header.Get("Status") != "" {
		return errNoAck
	}
	var ack struct {
		Stream string `json:"stream"`
	}
	err := jobclient.DecodeReply(m.Data, &ack)
	if rejection, ok := errors.AsType[*jsapi.Error](err); ok && blamesJob(rejection) {
		return invalidRow("%s (%d)", rejection.Description, rejection.ErrCode)
	}
	if err == nil && ack.Stream == "" {
		return fmt.Errorf("the reply %.100q is not a PubAck", m.Data)
	}
	return err
}

// blamesJob distinguishes a defect of the job from a condition of the queue, the account or the cluster.
func blamesJob(e *jsapi.Error) bool {
	const badRequest = 400
	switch {
	case e.ErrCode == jsapi.CodeAccountResourcesExceeded, e.ErrCode == jsapi.CodeStreamSealed,
		strings.Contains(e.Description, "needs cluster feature level"):
		return false
	}
	return e.Code == badRequest || e.ErrCode == jsapi.CodeStreamRollupFailed
}

// isTenantFull reports whether an error concerns only the job's tenant. The reply to a plain publish has no reason, so the
// description decides.
func isTenantFull(err error) bool {
	e, rejected := errors.AsType[*jsapi.Error](err)
	return rejected && e.ErrCode == jsapi.CodeStreamStoreFailed && strings.HasPrefix(e.Description, `tenant "`)
}

// blocksQueue reports whether the error of a job would meet the queue's jobs of other subjects too.
func blocksQueue(j *job, queue *jsapi.StreamConfig) bool {
	e, rejected := errors.AsType[*jsapi.Error](j.err)
	switch {
	case !rejected:
		return errors.Is(j.err, errNoAck) || errors.Is(j.err, nats.ErrReconnectBufExceeded)
	case e.Description == jsapi.TextMaxBytes: // a very large job may never fit
		return int64(len(j.msg.Data)) < queue.MaxBytes/2
	}
	return e.Description == jsapi.TextMaxMsgs || slices.Contains([]jsapi.ErrCode{
		jsapi.CodeAccountResourcesExceeded, jsapi.CodeClusterNotAvail, jsapi.CodeInsufficientResources,
		jsapi.CodeStorageResourcesExceeded, jsapi.CodeStreamSealed, jsapi.CodeStreamTooManyRequests,
	}, e.ErrCode)
}
