package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// retryFor is how long a call is repeated without an answer. It covers an election.
	retryFor = 15 * time.Second
	// answerTimeout is how long a request waits for its answer before it is sent again.
	answerTimeout = 2 * time.Second
	// deniedAfter is when a request without an answer first looks for a permission violation.
	deniedAfter = 50 * time.Millisecond
	// headerRoom is the part of max_payload that is left for the headers of a coalesced message.
	headerRoom = 384
)

var errDisconnected = fmt.Errorf("%w: the NATS connection is down", errTransient)

// transport is the part of a NATS connection that the library uses.
type transport interface {
	RequestMsgWithContext(ctx context.Context, m *nats.Msg) (*nats.Msg, error)
	PublishRequest(subject, reply string, data []byte) error
	FlushTimeout(timeout time.Duration) error
	Status() nats.Status
	Stats() nats.Statistics
	LastError() error
	MaxPayload() int64
	NewInbox() string
	NewRespInbox() string
	// listen subscribes. The function that it returns ends the subscription, after the messages on their way.
	listen(subject string, receive nats.MsgHandler) (func(), error)
}

type natsTransport struct{ *nats.Conn }

func (t natsTransport) listen(subject string, receive nats.MsgHandler) (func(), error) {
	sub, err := t.Subscribe(subject, receive)
	if err != nil {
		return nil, err
	}
	closed := sub.StatusChanged(nats.SubscriptionClosed)
	return func() {
		if t.IsConnected() && sub.Drain() == nil {
			select {
			case <-closed:
			case <-time.After(answerTimeout):
			}
		}
		_ = sub.Unsubscribe() // fails if the drain has ended it
	}, sub.SetPendingLimits(-1, -1) // pulls bound the deliveries
}

// conn sends requests to a server.
type conn struct{ transport }

// bodyLimit returns the largest body of a coalesced message.
func (c conn) bodyLimit() int {
	if limit := int(c.MaxPayload()); limit > 0 {
		return limit - headerRoom
	}
	return 1<<20 - headerRoom // the default, until the first connection
}

// ready returns an error unless a message would be sent now. nats.go would keep it until it has reconnected.
func (c conn) ready() error {
	switch c.Status() {
	case nats.CONNECTED, nats.DRAINING_SUBS:
		return nil
	case nats.CLOSED, nats.DRAINING_PUBS:
		return fmt.Errorf("holdfast: %w", nats.ErrConnectionClosed)
	default:
		return errDisconnected
	}
}

// request sends m once. If sending it again may help, the error is errTransient.
func (c conn) request(ctx context.Context, m *nats.Msg, timeout time.Duration) (*nats.Msg, error) {
	if err := c.ready(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	earlier, deadline := c.LastError(), time.Now().Add(timeout)
	watch := time.AfterFunc(deniedAfter, func() { cancel(c.watch(ctx, m.Subject, earlier, deadline)) })
	defer watch.Stop()

	answer, err := c.RequestMsgWithContext(ctx, m)
	switch {
	case err == nil && len(answer.Data) == 0 && answer.Header.Get("Status") != "":
		return nil, fmt.Errorf("%w: %s", errTransient, status(answer))
	case err == nil:
		return answer, nil
	case errors.Is(context.Cause(ctx), ErrPermission):
		return nil, context.Cause(ctx)
	case errors.Is(err, nats.ErrMaxPayload):
		return nil, invalidf("the message exceeds the server's max_payload of %d bytes", c.MaxPayload())
	case ctx.Err() != nil:
		err = nats.ErrTimeout
	}
	return nil, fmt.Errorf("%w: %s: %w", errTransient, m.Subject, err)
}

// watch returns when a request is denied, has timed out or has ended.
func (c conn) watch(ctx context.Context, subject string, earlier error, deadline time.Time) error {
	for pause := deniedAfter; ; pause *= 2 {
		if err := c.denied(subject, c.NewRespInbox(), earlier); err != nil {
			return err
		}
		if left := time.Until(deadline); left <= 0 || !sleep(ctx, min(pause, left)) {
			return nats.ErrTimeout
		}
	}
}

// denied returns an error if the server has denied a publish to subject since the connection's error was earlier, or the
// subscription for inbox. NATS reports both only to the connection, whose error handler belongs to the application.
func (c conn) denied(subject, inbox string, earlier error) error {
	err := c.LastError()
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return nil
	}
	if !errors.Is(err, earlier) && strings.Contains(err.Error(), "Publish to "+strconv.Quote(subject)) {
		return fmt.Errorf("%w: allow the NATS user to publish to %s", ErrPermission, subject)
	}
	inbox = inbox[:strings.LastIndexByte(inbox, '.')]
	if strings.Contains(err.Error(), "Subscription to "+strconv.Quote(inbox+".*")) {
		return fmt.Errorf("%w: allow the NATS user to subscribe to %s.>, or connect with nats.CustomInboxPrefix",
			ErrPermission, inbox[:strings.LastIndexByte(inbox, '.')])
	}
	return nil
}

func status(m *nats.Msg) string {
	return strings.TrimSpace(m.Header.Get("Status") + " " + m.Header.Get("Description"))
}

// call sends one request of the job API, and decodes its reply.
func (c conn) call(ctx context.Context, verb, queue string, request *apiRequest, reply any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return invalidf("%w", err)
	}
	m := &nats.Msg{Subject: "$JS.API.JOB." + verb + "." + queue, Data: body}
	answer, err := c.request(ctx, m, answerTimeout+parseDuration(request.Wait))
	if err != nil {
		return err
	}
	var failure struct{ Error *apiError }
	if err = json.Unmarshal(answer.Data, &failure); failure.Error != nil {
		return failure.Error.classify(queue)
	}
	if err == nil && reply != nil {
		err = json.Unmarshal(answer.Data, reply)
	}
	if err != nil {
		return fmt.Errorf("holdfast: reading the reply to %s: %w", m.Subject, err)
	}
	return nil
}

// apiRequest has the fields of all requests of the job API.
type apiRequest struct {
	Seq      uint64 `json:"seq,omitempty"`
	ID       string `json:"id,omitempty"`
	Tenant   string `json:"tenant,omitempty"`
	Follow   bool   `json:"follow,omitempty"`
	Wait     string `json:"wait,omitempty"`
	Children bool   `json:"children,omitempty"`
	Name     string `json:"name,omitempty"`
	Value    []byte `json:"value,omitempty"`
	Batch    string `json:"batch,omitempty"`
	From     int    `json:"from,omitempty"`

	TenantToken int      `json:"tenant_token,omitempty"`
	Service     string   `json:"service,omitempty"`
	Tasks       []string `json:"tasks,omitempty"`

	Action   string            `json:"action,omitempty"`
	Pattern  string            `json:"pattern,omitempty"`
	TimeZone string            `json:"time_zone,omitempty"`
	Subject  string            `json:"subject,omitempty"`
	Headers  map[string]string `json:"headers,omitempty"`
	Data     []byte            `json:"data,omitempty"`
	Overlap  bool              `json:"overlap,omitempty"`
}

// backoff returns the pause after a failed try, which counts from 0.
func backoff(try int) time.Duration {
	limit := 20 * time.Millisecond << min(try, 5)
	return limit/2 + rand.N(limit/2) //nolint:gosec // jitter
}

// sleep waits for d, and reports whether ctx is still active.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
