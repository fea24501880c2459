package natsclient

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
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
func (t *retryingTransport) Send(ctx context.Context, subject string, body []byte) ([]byte, error) {
	const patience, pause = 30 * time.Second, 200 * time.Millisecond
	for began := time.Now(); ; t.repeated.Store(true) {
		reply, err := t.Transport.Send(ctx, subject, body)
		temporary := IsUnanswered(err) || (err == nil && jsapi.IsTemporary(jobclient.DecodeReply(reply, new(struct{}))))
		if !temporary || time.Since(began) > patience {
			return reply, err
		}
		if !transport.Sleep(ctx, pause) {
			return nil, context.Cause(ctx)
		}
	}
}
