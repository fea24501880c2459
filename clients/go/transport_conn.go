package holdfast

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// answerTimeout is how long a request that has reached the server waits for its answer before it is sent again.
	answerTimeout = 2 * time.Second
	// timePerMiB lengthens that wait for each whole MiB of a request, and the pause after an overload by up to half as much.
	// Quick repeats of large requests would keep a busy server busy.
	timePerMiB = 4 * time.Second
	// watchAfter is how long a request waits for its answer before watchRequest starts to check why there is none.
	watchAfter = 50 * time.Millisecond
	// maxPacked is the maximum size of a coalesced message. It fits the default limit of a node behind another NATS server.
	maxPacked = 1<<20 - headerReserve
	apiPrefix = "$JS.API."
	// headerReserve is the part of max_payload that is left for the headers of a coalesced message.
	headerReserve = 384
)

// A connectionError is a temporary failure of the connection.
type connectionError string

func (e connectionError) Error() string { return string(e) }

func (connectionError) Unwrap() error { return errTransient }

// errDisconnected means that nothing was written.
const errDisconnected = connectionError("the NATS connection is down")

// A conn sends requests to a server over a transport. It limits the bytes in flight, and detects a frozen connection.
type conn struct {
	transport

	// api is the prefix of the API's subjects, including the JetStream domain.
	api string
	// optionsErr is the error of invalid client options. Every call returns it.
	optionsErr    error
	window        window
	pinger        pinger
	lastBodyLimit atomic.Int64
}

// bodyLimit returns the largest body that the connection takes now. There is no limit before the first connection.
func (c *conn) bodyLimit() int {
	payload := c.MaxPayload()
	if payload <= 0 {
		return math.MaxInt
	}
	limit := max(payload-headerReserve, 1)
	c.lastBodyLimit.Store(limit)
	return int(limit)
}

// packLimit returns the maximum size of a message with several entries. It never blocks.
func (c *conn) packLimit() int {
	return atMost(min(c.window.size()/2, maxPacked), int(c.lastBodyLimit.Load()))
}

// checkReady returns an error unless a message would be sent now. Otherwise nats.go would buffer it until a reconnect.
func (c *conn) checkReady() error {
	var err error
	switch c.Status() {
	case nats.CONNECTED, nats.DRAINING_SUBS:
		return c.optionsErr
	case nats.CLOSED, nats.DRAINING_PUBS:
		err = fmt.Errorf("holdfast: %w", nats.ErrConnectionClosed)
	default:
		err = errDisconnected
	}
	c.window.reset()
	if cause := c.LastError(); cause != nil {
		return fmt.Errorf("%w: %s", err, cause.Error())
	}
	return err
}

// checkHealth returns an error unless the connection works.
func (c *conn) checkHealth() error {
	if c.pinger.isFrozen() {
		return errFrozen
	}
	if state := c.Status(); state == nats.DRAINING_SUBS {
		return nats.ErrConnectionDraining
	}
	return c.checkReady()
}

// request sends m once, and ends its flight, which may be nil. The timeout counts from its arrival at the server. If sending
// it again may help, the error is errTransient.
func (c *conn) request(ctx context.Context, m *nats.Msg, timeout time.Duration, f *flight) (*nats.Msg, error) {
	defer f.end(flightReleased)
	if err := c.checkReady(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	extra := time.Duration(len(m.Data)>>20) * timePerMiB
	timeout += extra
	earlier := c.LastError()
	watch := time.AfterFunc(watchAfter, func() { cancel(c.watchRequest(ctx, m.Subject, earlier, timeout, f)) })
	defer watch.Stop()

	answer, err := c.RequestMsgWithContext(ctx, m)
	if err == nil && extra > 0 && isOverloaded(answer) {
		sleep(ctx, rand.N(extra/2)) //nolint:gosec // jitter
	}
	switch {
	case err == nil && len(answer.Data) == 0 && answer.Header.Get("Status") != "":
		return nil, fmt.Errorf("%w: %s", errTransient, statusText(answer))
	case err == nil:
		f.end(flightAnswered)
		return answer, nil
	case errors.Is(context.Cause(ctx), ErrPermission), errors.Is(context.Cause(ctx), errTransient):
		return nil, context.Cause(ctx)
	case errors.Is(err, nats.ErrMaxPayload):
		return nil, invalidf("the message exceeds the server's max_payload of %d bytes (%w)", c.MaxPayload(), err)
	case errors.Is(err, nats.ErrReconnectBufExceeded):
		return nil, errDisconnected
	case errors.Is(err, nats.ErrConnectionClosed):
		return nil, errConnectionLost
	case ctx.Err() != nil:
		err = nats.ErrTimeout
	}
	return nil, fmt.Errorf("%w: %s: %w", errTransient, m.Subject, err)
}

// isOverloaded reports whether the server had no space for a request, or for one of its jobs.
func isOverloaded(answer *nats.Msg) bool {
	return answer.Header.Get("Status") == "429" || bytes.Contains(answer.Data, []byte(`"code":429,`))
}

// watchRequest returns the cause once a request is denied, has timed out, has lost its connection or has ended. The timeout
// starts only when a ping has shown that the request has reached the server.
func (c *conn) watchRequest(ctx context.Context, subject string, earlier error, timeout time.Duration, f *flight) error {
	if err := c.roundTrip(ctx); err != nil {
		return err
	}
	f.end(flightArrived)
	deadline := time.Now().Add(timeout)
	for pause := watchAfter; ; pause *= 2 {
		if err := c.checkDenied(subject, c.NewRespInbox(), earlier); err != nil {
			return err
		}
		left := time.Until(deadline)
		if left <= 0 {
			break
		}
		if !sleep(ctx, min(pause, left)) {
			return ctx.Err()
		}
	}
	// The answer may be queued behind a download. nats.go delivers it a little later than the pong that follows it.
	if err := c.roundTrip(ctx); err != nil {
		return err
	}
	sleep(ctx, watchAfter)
	return nats.ErrTimeout
}

func (c *conn) roundTrip(ctx context.Context) error {
	p := c.pinger.ping()
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// checkDenied returns an error if the server has denied a publish to subject, or the subscription for inbox. NATS reports
// both only to the connection, whose error handler belongs to the application, so this reads the connection's last error.
// earlier is that error from before the publish; if it is unchanged, it is not about this publish.
func (c *conn) checkDenied(subject, inbox string, earlier error) error {
	err := c.LastError()
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return nil
	}
	// A node removes its domain from the subject before it checks permissions.
	for _, subject := range []string{subject, strings.Replace(subject, c.api, apiPrefix, 1)} {
		if !errors.Is(err, earlier) && strings.Contains(err.Error(), "Publish to "+strconv.Quote(subject)) {
			return fmt.Errorf("%w: allow the NATS user to publish to %s", ErrPermission, subject)
		}
	}
	inbox = inbox[:strings.LastIndexByte(inbox, '.')]
	if strings.Contains(err.Error(), "Subscription to "+strconv.Quote(inbox+".*")) {
		return fmt.Errorf("%w: allow the NATS user to subscribe to %s.>, or set another inbox prefix "+
			"(NATS_INBOX_PREFIX for Connect, or nats.CustomInboxPrefix)",
			ErrPermission, inbox[:strings.LastIndexByte(inbox, '.')])
	}
	return nil
}

func statusText(m *nats.Msg) string {
	return strings.TrimSpace(m.Header.Get("Status") + " " + m.Header.Get("Description"))
}

// call sends one request of the job API, and decodes its reply.
func (c *conn) call(ctx context.Context, verb, queue string, request *apiRequest, reply any) error {
	var fields any = request
	if request.withData {
		fields = struct {
			*apiRequest

			Data bool `json:"data"`
		}{request, true}
	} else if request.withoutTenant {
		fields = struct {
			*apiRequest

			Tenant string `json:"tenant"`
		}{request, ""}
	}
	body, err := json.Marshal(fields)
	if err != nil {
		return invalidf("%w", err)
	}
	api := "JOB."
	if verb == "REDRIVE" {
		api = "STREAM."
	}
	m := &nats.Msg{Subject: c.api + api + verb + "." + queue, Data: body, Header: nats.Header{}}
	if request.requestID != "" {
		m.Header.Set(hdrRequestID, request.requestID)
	}
	if o := request.origin; o.queueID != "" {
		m.Header.Set(hdrOrigin, fmt.Sprintf("%s %d", o.queueID, o.seq))
	}
	answer, err := c.request(ctx, m, answerTimeout+parseDuration(request.Wait)+request.extraTime, request.flight)
	if err != nil {
		return err
	}
	var failure struct{ Error *apiError }
	err = json.Unmarshal(answer.Data, &failure)
	if failure.Error != nil {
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

	Relatives   *bool  `json:"relatives,omitempty"`
	RetryFailed bool   `json:"retry_failed,omitempty"`
	Restart     bool   `json:"restart,omitempty"`
	Replay      bool   `json:"replay,omitempty"`
	Topic       string `json:"topic,omitempty"`
	MessageID   string `json:"message_id,omitempty"`
	Ask         string `json:"ask,omitempty"`
	JournalFrom *int   `json:"journal_from,omitempty"`

	OutputAfter  *uint64  `json:"output_after,omitempty"`
	OutputTopics []string `json:"output_topics,omitempty"`

	FailureTasks map[string]*failureTask      `json:"failure_tasks,omitempty"`
	TaskOptions  map[string]map[string]string `json:"task_options,omitempty"`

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

	Unique string   `json:"unique,omitempty"`
	Task   string   `json:"task,omitempty"`
	State  string   `json:"state,omitempty"`
	View   string   `json:"view,omitempty"`
	To     int      `json:"to,omitempty"`
	Limit  int      `json:"limit,omitempty"`
	Seqs   []uint64 `json:"seqs,omitempty"`

	Consumer map[string]any      `json:"consumer,omitempty"`
	Queue    map[string]any      `json:"queue,omitempty"`
	History  map[string]any      `json:"history,omitempty"`
	Paused   *bool               `json:"paused,omitempty"`
	Code     map[string][]string `json:"code,omitempty"`

	Tenants       map[string]map[string]any `json:"tenants,omitempty"`
	TenantMaxJobs int                       `json:"tenant_max_jobs,omitempty"`
	Erase         bool                      `json:"erase,omitempty"`

	origin        origin
	requestID     string        // lets the server recognize a repeat, which would otherwise fail or take effect again
	withData      bool          // sends "data":true, which a list and an info take in place of Data
	withoutTenant bool          // sends an empty tenant, which stands for the schedule without one
	extraTime     time.Duration // how much longer than usual the reply may take
	flight        *flight       // of the current try, if the request carries the application's data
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
