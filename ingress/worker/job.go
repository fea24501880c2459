package worker

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The causes with which the context of a [Handler] ends; see [context.Cause].
var (
	// ErrCancelled means that the job was cancelled or removed. Its key stays held until the handler returns, or is
	// abandoned.
	ErrCancelled = errors.New("the job was cancelled")
	// ErrLeaseLost means that the job may be running elsewhere, or soon will: its lease has ended, or could not be renewed.
	// Test for it with [errors.Is].
	ErrLeaseLost = errors.New("the job's lease was lost")
	// ErrShutdown means that the grace period is over. If the handler returns an error, the job goes to another worker
	// without using an attempt.
	ErrShutdown = errors.New("the worker is shutting down")
)

// ErrResultTruncated is in the error that tells [Config.OnError] of a result that was cut. The job is done.
var ErrResultTruncated = errors.New("cut")

// hdrAlias has the default ID of a job.
const hdrAlias = "X-Holdfast-Alias"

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

	lease  *lease // nil in a test's own Job
	saving sync.Mutex

	mu         sync.Mutex
	checkpoint []byte
	progress   string
	reported   bool          // by this attempt
	changed    chan struct{} // wakes the renewal of the lease
}

func newJob(m *nats.Msg, delivery *jsapi.AckReply) *Job {
	j := &Job{
		Seq: delivery.StreamSeq, Subject: m.Subject, Header: m.Header, Data: m.Data,
		ID:        cmp.Or(header(m, jsapi.HdrJobID), header(m, hdrAlias)),
		Published: time.Unix(0, delivery.Timestamp), Attempt: int(delivery.Delivered), Trace: map[string]string{},
		Tenant: header(m, jsapi.HdrJobTenant), Key: header(m, jsapi.HdrJobKey),
		progress: header(m, jsapi.HdrJobProgress), changed: make(chan struct{}, 1),
	}
	if encoded := header(m, jsapi.HdrJobCheckpoint); encoded != "" {
		j.checkpoint, _ = base64.StdEncoding.DecodeString(encoded) // the server has encoded it
	}
	for _, name := range []string{jsapi.HdrTraceParent, "tracestate", "baggage"} {
		if value := header(m, name); value != "" {
			j.Trace[name] = value
		}
	}
	return j
}

// header returns the value of a header whose name may have any case. The server's spelling comes first.
func header(m *nats.Msg, name string) string {
	if values := m.Header[name]; len(values) > 0 {
		return values[0]
	}
	for key, values := range m.Header {
		if strings.EqualFold(key, name) && len(values) > 0 {
			return values[0]
		}
	}
	return ""
}

// Progress returns the text last given to [Job.SetProgress], by this run of the job or an earlier one.
func (j *Job) Progress() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.progress
}

// SetProgress reports how far the job is, in one line of up to 512 bytes. On a queue with history, the job's info shows
// the text and later runs can resume from it.
//
// It does not block, and is safe for concurrent use. The latest text is sent in the background and with the job's outcome.
// After a crash, the next run may therefore see an earlier one.
func (j *Job) SetProgress(text string) error {
	if err := checkProgress(text); err != nil {
		return err
	}
	j.mu.Lock()
	j.progress, j.reported = text, true
	j.mu.Unlock()
	notify(j.changed)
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

// addProgress adds the progress that this run has set to the header of a reply.
func (j *Job) addProgress(h nats.Header) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.reported {
		h.Set(jsapi.HdrJobProgress, j.progress)
	}
}

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// Permanent marks an error that no retry can fix. When a handler returns it, also wrapped, the job becomes a dead letter.
// Permanent(nil) is nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanentError{err}
}

type delayedError struct {
	error

	delay time.Duration
}

func (e delayedError) Unwrap() error { return e.error }

// RetryAfter marks an error whose retry waits for a delay, of up to 366 days, in place of the queue's backoff. Unlike
// [Snooze], the run uses an attempt. RetryAfter(nil, delay) is nil.
func RetryAfter(err error, delay time.Duration) error {
	if err == nil {
		return nil
	}
	return delayedError{err, min(max(delay, 0), jsapi.MaxJobDelay)}
}

type snoozeError struct{ delay time.Duration }

func (e snoozeError) Error() string { return "snoozed for " + e.delay.String() }

// Snooze returns the error with which a handler has its job run again after a delay, without using an attempt. The delay
// is limited to between zero and 366 days. [errors.Is] matches two snoozes of the same delay.
func Snooze(delay time.Duration) error { return snoozeError{min(max(delay, 0), jsapi.MaxJobDelay)} }
