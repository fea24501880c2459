package worker

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
	"github.com/holdfast-mq/holdfast/clients/go/secrets"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The causes with which the context of a [Handler] ends; see [context.Cause].
var (
	// ErrCancelled means that the job was cancelled or removed. Its key stays held until the handler returns, or is
	// abandoned.
	ErrCancelled = loop.ErrCancelled
	// ErrLeaseLost means that the job may be running elsewhere, or soon will: its lease has ended, or could not be renewed.
	// Test for it with [errors.Is].
	ErrLeaseLost = loop.ErrLeaseLost
	// ErrShutdown means that the grace period is over. If the handler returns an error, the job goes to another worker
	// without using an attempt.
	ErrShutdown = loop.ErrShutdown
)

// ErrResultTruncated is in the error that tells [Config.OnError] of a result that was cut. The job is done.
var ErrResultTruncated = errors.New("cut")

const (
	// hdrAlias has the default ID of a job.
	hdrAlias = "X-Holdfast-Alias"
	// maxLogText fits the server's limit for a value, even if every byte is escaped.
	maxLogText = 8 << 10
)

// A Job is one attempt at a job. A test can pass its own Job to a handler.
type Job struct {
	// Seq is the job's sequence in its queue.
	Seq uint64
	// ID is the header Holdfast-Id, or else the job's default ID. It stays the same through retries and redrives. It is
	// empty on a plain stream, and for a job from before its queue had default IDs.
	ID string
	// Tenant and Key are empty if the job has none.
	Tenant, Key string
	// Subject, Header and Data are the message that was published.
	Subject string
	Header  nats.Header
	Data    []byte
	// Published is when the queue stored the job.
	Published time.Time
	// Attempt counts from 1. Runs that ended with [Snooze] or [Wait] do not count.
	Attempt int
	// Trace holds the W3C headers traceparent, tracestate and baggage that the job has, under these lower-case names.
	// OpenTelemetry reads it as a propagation.MapCarrier.
	Trace map[string]string

	worker *worker // nil in a test's own Job
	lease  loop.Lease
	// asking is full while a checkpoint or a request for a signal is on its way.
	asking     chan struct{}
	checkpoint atomic.Pointer[[]byte]
}

// Accept makes a job of every delivery.
func (w *worker) Accept(d loop.Delivery) *loop.Lease {
	header := func(name string) string { return wire.FindHeader(d.Headers, name) }
	r := &run{Job: Job{
		Seq: d.Seq, Subject: d.Subject, Header: wire.ParseHeaders(d.Headers), Data: d.Data,
		ID:     cmp.Or(header(jsapi.HdrJobID), header(hdrAlias)),
		Tenant: header(jsapi.HdrJobTenant), Key: header(jsapi.HdrJobKey),
		Published: d.Enqueued, Attempt: d.Attempt, Trace: map[string]string{}, worker: w, asking: make(chan struct{}, 1),
	}}
	if encoded := header(jsapi.HdrJobCheckpoint); encoded != "" {
		checkpoint, _ := base64.StdEncoding.DecodeString(encoded) // the server has encoded it
		r.checkpoint.Store(&checkpoint)
	}
	for _, name := range []string{jsapi.HdrTraceParent, "tracestate", "baggage"} {
		if value := header(name); value != "" {
			r.Trace[name] = value
		}
	}
	var deadline time.Time
	if timeout, err := jsapi.ParseDuration(cmp.Or(header(jsapi.HdrJobTimeout), "0")); err == nil && timeout > 0 {
		deadline = d.Arrived.Add(timeout)
	}
	r.lease.Attach(d, r)
	r.lease.Begin(w.jobs, deadline)
	return &r.lease
}

// Progress returns the text last given to [Job.SetProgress], by this run of the job or an earlier one.
func (j *Job) Progress() string { return j.lease.Progress() }

// SetProgress reports how far the job is, in one line of up to 512 bytes. On a queue with history, the job's info shows
// the text and later runs can resume from it.
//
// It does not block, and is safe for concurrent use. The latest text is sent in the background and with the job's outcome.
// After a crash, the next run may therefore see an earlier one.
func (j *Job) SetProgress(text string) error {
	if err := checkProgress(text); err != nil {
		return err
	}
	j.lease.SetProgress(text)
	return nil
}

func checkProgress(text string) error {
	switch {
	case len(text) > jsapi.MaxJobProgress:
		return fmt.Errorf("the progress has %d bytes; the limit is %d", len(text), jsapi.MaxJobProgress)
	case strings.ContainsFunc(text, func(r rune) bool { return r != '\t' && unicode.IsControl(r) }):
		return fmt.Errorf("the progress %q has a line break or another control character", text)
	}
	return nil
}

// Log adds a line of up to 8 KiB to the job's log, which "holdfast job logs" and the console show. A longer one is cut. The
// line is kept only by a queue with history.
//
// It does not block, and is safe for concurrent use. If lines come faster than they can be sent, the oldest are dropped.
func (j *Job) Log(text string) {
	if j.worker == nil {
		return
	}
	if len(text) > maxLogText {
		text = strings.ToValidUTF8(text[:maxLogText], "")
	}
	value, _ := json.Marshal(text) // a string always encodes
	output, _ := j.lease.OpenOutput(j.worker.conn, &j.worker.logBytes)
	output.Add(fmt.Sprintf(`{"topic":"log","time":%d,"value":%s}`, time.Now().UnixMilli(), value), nil)
}

// MaskSecrets replaces the credentials in URLs, assignments, flags and headers, the values of credential variables,
// SQLAlchemy's parameters and the matches of further patterns with ***, as the client libraries do. A worker masks every
// error that it stores, so a handler needs this function only for its own patterns, or for a line that it copies to
// [Job.Log].
func MaskSecrets(text string, patterns ...*regexp.Regexp) string {
	return secrets.Mask(text, patterns...)
}

// Permanent marks an error that no retry can fix. When a handler returns it, also wrapped, the job becomes a dead letter.
// Permanent(nil) is nil.
func Permanent(err error) error { return loop.Permanent(err) }

// RetryAfter marks an error whose retry waits for a delay, of up to 366 days, in place of the queue's backoff. Unlike
// [Snooze], the run uses an attempt. RetryAfter(nil, delay) is nil.
func RetryAfter(err error, delay time.Duration) error { return loop.RetryAfter(err, delay) }

type snoozeError struct{ delay time.Duration }

func (e snoozeError) Error() string { return "snoozed for " + e.delay.String() }

// Snooze returns the error with which a handler has its job run again after a delay, without using an attempt. The delay
// is limited to between zero and 366 days. [errors.Is] matches two snoozes of the same delay.
func Snooze(delay time.Duration) error { return snoozeError{min(max(delay, 0), jsapi.MaxJobDelay)} }
