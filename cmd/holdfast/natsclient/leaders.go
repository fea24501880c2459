package natsclient

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
)

// retryingTransport repeats requests during a leader change.
type retryingTransport struct {
	jobclient.Transport
	repeated atomic.Bool
}

// WaitForLeaders makes the command's further requests survive a leader change. They must be safe to repeat. The result
// becomes true when one is repeated.
func (c *Client) WaitForLeaders() (repeated *atomic.Bool) {
	t := &retryingTransport{Transport: c.Jobs.Transport}
	c.Jobs.Transport = t
	return &t.repeated
}

// Send implements jobclient.Transport.
func (t *retryingTransport) Send(ctx context.Context, subject string, body []byte) (reply []byte, err error) {
	const patience = 30 * time.Second
	tries := 0
	_ = Retry(ctx, patience, func() error { // the caller decodes a rejection itself
		tries++
		if tries > 1 {
			t.repeated.Store(true)
		}
		reply, err = t.Transport.Send(ctx, subject, body)
		return cmp.Or(err, jobclient.DecodeReply(reply, new(struct{})))
	})
	return reply, err
}

// Retry calls try until its error is not temporary, or a time has passed. That outlasts a leader change or an overload.
func Retry(ctx context.Context, limit time.Duration, try func() error) error {
	for count, began := 0, time.Now(); ; count++ {
		if err := try(); !IsTemporary(err) || time.Since(began) > limit {
			return err
		}
		transport.Sleep(ctx, transport.Backoff(count))
	}
}
