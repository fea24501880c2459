package work

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/worker"
)

const (
	defaultRequestTimeout = 30 * time.Second
	defaultRetryAfter     = 10 * time.Second
	maxReplyHeader        = 64 << 10
	// connectTimeout keeps a job's long timeout from delaying the discovery that the endpoint is down, or back.
	connectTimeout = 10 * time.Second
)

// A webhook delivers jobs to an HTTP endpoint. Its URL may hold a secret, so no log line or error quotes it.
type webhook struct {
	url, queue string
	timeout    time.Duration
	transport  atomic.Pointer[http.Transport]
	endpoint   endpoint
	signer     signer
	abort      <-chan struct{}
	hold       func(error, time.Duration) error // nil without --hold-on-429
}

func checkURL(text string) error {
	if u, err := url.Parse(text); err != nil || u.Hostname() == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return errors.New("--url is not valid; give one such as https://app.internal/jobs")
	}
	return nil
}

// holdFunc returns the function for the scope of --hold-on-429, or nil.
func (c *Command) holdFunc() func(error, time.Duration) error {
	switch c.HoldOn429 {
	case "tenant":
		return worker.HoldTenant
	case "limit":
		return worker.HoldLimit
	case "queue":
		return worker.HoldQueue
	}
	return nil
}

func (c *Command) newWebhook(r *runner) (*webhook, error) {
	keys, err := loadSigner(string(c.SecretFile))
	if err != nil {
		return nil, err
	}
	if len(keys) == 0 {
		r.log("Warning: requests are not signed; give a secret with --secret-file or %s.", SecretVariable)
	}
	h := &webhook{url: string(c.URL), queue: c.Queue, timeout: defaultRequestTimeout, signer: keys, abort: r.abort}
	if c.RequestTimeout != nil {
		h.timeout = *c.RequestTimeout
	}
	h.endpoint.log = r.log
	h.hold = c.holdFunc()
	h.transport.Store(&http.Transport{
		Proxy: http.ProxyFromEnvironment, MaxIdleConnsPerHost: c.Concurrency, MaxResponseHeaderBytes: maxReplyHeader,
		DialContext: (&net.Dialer{Timeout: connectTimeout}).DialContext, TLSHandshakeTimeout: connectTimeout,
		ForceAttemptHTTP2: true,
		// Below the 2 s of common servers, since a request on a connection that they close fails.
		IdleConnTimeout: time.Second,
	})
	return h, nil
}

func (h *webhook) close() { h.transport.Load().CloseIdleConnections() }

// post is runner.attempt.
func (h *webhook) post(ctx context.Context, job *worker.Job, out *output) (summary string, err error) {
	request, snooze := h.endpoint.begin(job.Seq)
	if request == 0 {
		return "", worker.Snooze(snooze)
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		select {
		case <-h.abort:
			stop(worker.ErrShutdown)
		case <-ctx.Done():
		}
	}()
	reply := h.exchange(ctx, job)
	if reply.status == http.StatusTooManyRequests && h.hold != nil {
		h.endpoint.end(request, job.Seq, up, 0) // a pause of this worker would stop the other tenants too
		summary, err = reply.failure(out.secrets)
		return "returned to the queue, with a hold: " + summary, h.hold(err, reply.retryAfter)
	}
	own := h.endpoint.end(request, job.Seq, reply.health, reply.retryAfter)
	summary, err = reply.failure(out.secrets)
	switch {
	case reply.err != nil && ctx.Err() != nil:
		return interrupted(context.Cause(ctx))
	case err == nil:
		out.result = reply.body
		return "done", nil
	case reply.health == unknown:
		return "", shortageError{err}
	case reply.status == http.StatusTooManyRequests:
		return "returned to the queue: " + summary, worker.HoldJob(err, reply.retryAfter)
	case reply.status == http.StatusUnprocessableEntity:
		return "failed permanently: " + summary, worker.Permanent(err)
	case !own:
		return "returned to the queue: " + summary, worker.Snooze(max(reply.retryAfter, minProbePause))
	case reply.retryAfter > 0:
		err = worker.RetryAfter(err, reply.retryAfter)
	}
	return "failed: " + summary, err
}

// A reply is the end of a request.
type reply struct {
	err        error // there is no complete reply
	health     health
	status     int
	retryAfter time.Duration // 0 if it asks for no delay
	body       []byte        // at most one byte more than a result
}

// failure returns the error of a reply other than a success, and its text without the body.
func (r *reply) failure(secrets secretPatterns) (summary string, err error) {
	if r.err != nil {
		return r.err.Error(), r.err
	}
	if r.status/100 == 2 {
		return "", nil
	}
	status := strings.TrimSpace(fmt.Sprint("HTTP ", r.status, " ", http.StatusText(r.status)))
	if r.status/100 == 3 {
		status += " (redirects are not followed; correct --url)"
	}
	return status, errors.New(strings.TrimSuffix(status+": "+string(bytes.TrimSpace(secrets.mask(r.body))), ": "))
}

// exchange sends a job within its own timeout, or else --request-timeout.
func (h *webhook) exchange(ctx context.Context, job *worker.Job) *reply {
	bounded := ctx
	if _, hasTimeout := ctx.Deadline(); !hasTimeout {
		var cancel context.CancelFunc
		bounded, cancel = context.WithTimeout(ctx, h.timeout)
		defer cancel()
	}
	var connected atomic.Bool
	transport := h.transport.Load()
	r, err := h.roundTrip(httptrace.WithClientTrace(bounded, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	}), transport, job)
	if err == nil {
		return r
	}
	r = &reply{err: err, health: unreachable}
	if connected.Load() {
		// HTTP/2 would keep using a connection that has gone silent. Other requests can still finish on it.
		h.transport.CompareAndSwap(transport, transport.Clone())
		transport.CloseIdleConnections()
		r.health = failing
	}
	switch {
	case errors.Is(ctx.Err(), context.Canceled), r.health == unreachable && isShortage(err):
		r.health = unknown
	case bounded.Err() != nil:
		r.err = fmt.Errorf("no complete reply within %s (--request-timeout)", h.timeout)
	}
	return r
}

func (h *webhook) roundTrip(ctx context.Context, transport *http.Transport, job *worker.Job) (*reply, error) {
	client := http.Client{
		Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, h.url, bytes.NewReader(job.Data))
	if err != nil {
		return nil, withoutURL(err)
	}
	req.Header = h.headers(job)
	res, err := client.Do(req)
	if err != nil {
		return nil, withoutURL(err)
	}
	defer func() { _ = res.Body.Close() }() // only read
	r := &reply{health: up, status: res.StatusCode}
	r.body, err = io.ReadAll(io.LimitReader(res.Body, jsapi.MaxJobValue+1))
	if err != nil && r.status/100 == 2 { // of other replies, the status is enough
		return nil, fmt.Errorf("reading the reply: %w", err)
	}
	switch r.status {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		r.health = failing
	}
	if value := res.Header.Get("Retry-After"); value != "" || r.status == http.StatusTooManyRequests {
		r.retryAfter = retryAfter(value, time.Now())
	}
	return r, nil
}

func withoutURL(err error) error {
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		return withURL.Err
	}
	return err
}

// headers describes a job. Its other headers are left out, so that a publisher cannot set Authorization or Host.
func (h *webhook) headers(job *worker.Job) http.Header {
	all := http.Header{}
	set := func(name, value string) {
		if value != "" {
			all.Set(name, strings.Map(func(r rune) rune {
				if unicode.IsControl(r) && r != '\t' {
					return unicode.ReplacementChar
				}
				return r
			}, value))
		}
	}
	set("User-Agent", "holdfast")
	set("Content-Type", cmp.Or(header(job, "Content-Type"), "application/octet-stream"))
	set("Holdfast-Queue", h.queue)
	set("Holdfast-Seq", strconv.FormatUint(job.Seq, 10))
	set("Holdfast-Subject", job.Subject)
	set("Holdfast-Attempt", strconv.Itoa(job.Attempt))
	set(jsapi.HdrJobID, job.ID)
	set(jsapi.HdrJobTenant, job.Tenant)
	set(jsapi.HdrJobKey, job.Key)
	set(jsapi.HdrJobLabels, header(job, jsapi.HdrJobLabels))
	set("Holdfast-Scheduled-At", header(job, jsapi.HdrJobScheduledAt))
	set(jsapi.HdrJobProgress, job.Progress())
	for name, value := range job.Trace {
		set(name, value)
	}
	// The time distinguishes the job from one with its sequence in an earlier queue of that name.
	id := sha256.Sum256(fmt.Append(nil, h.queue, " ", job.Seq, " ", job.Published.UnixNano()))
	h.signer.sign(all, fmt.Sprintf("msg_%x", id[:16]), time.Now(), job.Data)
	return all
}

// retryAfter reads seconds or an HTTP date. It returns at least a second, so that a busy endpoint gets a pause.
func retryAfter(value string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 64); err == nil || errors.Is(err, strconv.ErrRange) {
		return time.Duration(max(min(seconds, uint64(jsapi.MaxJobDelay/time.Second)), 1)) * time.Second
	}
	if at, err := http.ParseTime(value); err == nil {
		return max(at.Sub(now).Round(time.Second), time.Second)
	}
	return defaultRetryAfter
}
