package outbox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// ackTimeout is how long a job is repeated without progress.
const ackTimeout = 5 * time.Second

var errNoAck = errors.New(`the queue did not reply; check "holdfast cluster status"`)

// publishBySubject is publishInOrder for each subject concurrently. It takes one commit, however the subjects alternate.
func publishBySubject(ctx context.Context, publisher *transport.Publisher, queue string, jobs []*job) {
	bySubject := map[string][]*job{}
	for _, j := range jobs {
		bySubject[j.msg.Subject] = append(bySubject[j.msg.Subject], j)
	}
	var subjects sync.WaitGroup
	for _, jobs := range bySubject {
		subjects.Go(func() { publishInOrder(ctx, publisher, queue, jobs) })
	}
	subjects.Wait()
}

// publishInOrder sends the jobs of a queue, and sets the error of each. Only consecutive jobs of a subject share a message.
// A lone job is a plain message, which is cheaper for the server.
func publishInOrder(ctx context.Context, publisher *transport.Publisher, queue string, jobs []*job) {
	for len(jobs) > 0 {
		call := transport.Call{Queue: queue, Subject: jobs[0].msg.Subject, Timeout: ackTimeout}
		var shared []transport.Job
		bytes := 0
		for _, j := range jobs {
			headers, canShare := headerLines(j.msg.Header)
			if !canShare || j.msg.Subject != call.Subject || len(j.msg.Data) > publisher.MaxPayload(len(headers)) {
				break
			}
			shared = append(shared, transport.Job{Headers: headers, Payload: j.msg.Data})
			bytes += len(j.msg.Data)
		}
		call.Ordered = bytes <= publisher.Conn.MessageLimit() // several large messages are faster in parallel
		if len(shared) > 1 {
			publisher.Publish(ctx, call, shared)
		} else {
			shared = []transport.Job{{Err: publishAlone(ctx, publisher.Conn, jobs[0].msg)}}
		}
		for i := range shared {
			jobs[i].err = explainPublish(shared[i].Err)
		}
		last := jobs[len(shared)-1]
		jobs = jobs[len(shared):]
		if errors.Is(last.err, errNoAck) { // the others would each wait as long
			for _, j := range jobs {
				j.err = errNoAck
			}
			return
		}
	}
}

// headerLines encodes headers. It also reports whether their job can share a message with others, which most of the headers
// of NATS rule out, such as those of a schedule.
func headerLines(header nats.Header) (lines []byte, canShare bool) {
	lines = make([]byte, 0, 128) // enough for the two IDs
	for name, values := range header {
		if strings.HasPrefix(name, "Nats-") && name != jsapi.HdrMsgID && name != jsapi.HdrTTL {
			return nil, false
		}
		for _, value := range values {
			lines = append(append(append(append(lines, name...), ": "...), strings.Trim(value, " \t")...), "\r\n"...)
		}
	}
	return lines, true
}

// publishAlone sends a plain message once. It returns nil if the message is stored, now or by an earlier publish.
func publishAlone(ctx context.Context, conn *transport.Conn, m *nats.Msg) error {
	reply, err := conn.Request(ctx, m, ackTimeout, conn.Admit(ctx, len(m.Data)))
	if err != nil {
		return err
	}
	var ack struct {
		Stream string `json:"stream"`
	}
	err = jobclient.DecodeReply(reply.Data, &ack)
	if err == nil && ack.Stream == "" {
		return fmt.Errorf("the reply %.100q is not a PubAck", reply.Data)
	}
	return err
}

// explainPublish returns an invalidError if a row itself has caused the error of its publish.
func explainPublish(err error) error {
	cause := natsclient.CauseOf(err)
	switch rejection, fromServer := errors.AsType[*jsapi.Error](cause); {
	case fromServer && blamesJob(rejection):
		return invalidRow("%s (%d)", rejection.Description, rejection.ErrCode)
	case fromServer:
	case errors.Is(err, transport.ErrUnconfirmed), errors.Is(err, transport.ErrTemporary):
		return errNoAck
	case errors.Is(err, nats.ErrMaxPayload):
		return invalidError{nats.ErrMaxPayload}
	case errors.Is(err, transport.ErrInvalid):
		return invalidError{err}
	}
	return cause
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

// isMailboxFull reports whether the error of a job concerns only the digest with its unique name.
func isMailboxFull(j *job) bool {
	return jsapi.IsCode(j.err, jsapi.CodeStreamStoreFailed) && headerValue(j.msg.Header, jsapi.HdrJobMessage) != ""
}

// blocksQueue reports whether the error of a job would meet the queue's jobs of other subjects too.
func blocksQueue(j *job, queue *jsapi.StreamConfig) bool {
	e, rejected := errors.AsType[*jsapi.Error](j.err)
	switch {
	case !rejected:
		return errors.Is(j.err, errNoAck)
	case e.Description == jsapi.TextMaxBytes: // a very large job may never fit
		return int64(len(j.msg.Data)) < queue.MaxBytes/2
	}
	return e.Description == jsapi.TextMaxMsgs || jsapi.IsTemporary(e) || slices.Contains([]jsapi.ErrCode{
		jsapi.CodeAccountResourcesExceeded, jsapi.CodeStorageResourcesExceeded, jsapi.CodeStreamSealed,
	}, e.ErrCode)
}
