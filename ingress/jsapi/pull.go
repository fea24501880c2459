package jsapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi/unset"
)

// NextRequest is a pull request.
type NextRequest struct {
	// Batch is the number of messages wanted. A value below 1 is served as 1, but Nats-Pending-Messages in the status that
	// ends the request is computed from the original value.
	Batch int
	// MaxBytes bounds the sum of the messages' sizes; 0 is no bound.
	MaxBytes int
	// Expires is the request's lifetime; 0 means no limit.
	Expires time.Duration
	// Heartbeat is the idle time after which a heartbeat is sent; 0 means no heartbeats.
	Heartbeat time.Duration
	// NoWait ends the request when no message is left.
	NoWait bool
	// Priority holds the fields of priority groups.
	Priority PriorityGroup
	// HasPriority is set for every request whose body was a JSON object, even if Priority is zero. It enables the checks
	// of priority groups in package deliver, which a plain number or an empty body bypasses, as in JetStream.
	HasPriority bool
	// Coalesce lets a job queue deliver several jobs in one message. It is the field holdfast_coalesce.
	Coalesce bool
	// Worker is the name that job info shows for the jobs of this request, truncated to 255 bytes.
	// It is the field holdfast_worker.
	Worker string
	// Workflows lets a job queue deliver jobs with a journal, and failure jobs. It is the field holdfast_workflows.
	Workflows bool
	// DefaultIDs makes a job queue give default IDs to its jobs. It is the field holdfast_default_ids.
	DefaultIDs bool
	// Ahead asks a job queue for jobs that may wait in the worker. It is the field holdfast_ahead.
	Ahead bool
	// RenewsFirst promises that the worker renews a last attempt before it starts it. It is the field holdfast_renews_first.
	RenewsFirst bool
	// OmitsUnset is set for a worker that must not get unset fields; see package unset.
	OmitsUnset bool
	// Versions is the field holdfast_versions as encoding/json writes it, or empty: the versions of the worker's workflows.
	Versions string
	// Process is a random number that all pulls of one process share. It is the field holdfast_process.
	Process uint64
	// MaxAttempts is the max_deliver that the worker knows, or 0. It is the field holdfast_max_attempts.
	MaxAttempts int
}

// maxWorkerName is how many bytes of NextRequest.Worker are kept.
const maxWorkerName = 255

// maxVersionsBytes bounds NextRequest.Versions, which every waiting pull keeps.
const maxVersionsBytes = 32 << 10

var errTooManyVersions = errors.New("holdfast_versions exceeds 32 KiB: give some workflows to another service")

// PriorityGroup holds the fields of a pull request for a priority group.
type PriorityGroup struct {
	Group         string `json:"group,omitempty"`
	MinPending    int64  `json:"min_pending,omitempty"`
	MinAckPending int64  `json:"min_ack_pending,omitempty"`
	ID            string `json:"id,omitempty"`
	Priority      int    `json:"priority,omitempty"`
}

// errHeartbeatTooLarge rejects a heartbeat interval that is more than half of the request's lifetime.
var errHeartbeatTooLarge = errors.New("heartbeat value too large")

// ParseNextRequest parses the body of MSG.NEXT, or the text after "+NXT". A JSON object can set every field, and its
// unknown fields are ignored. An integer requests that many messages, and any other body requests one. Pass the text of an
// error to StatusBadRequest.
func ParseNextRequest(body []byte) (NextRequest, error) {
	body = bytes.TrimSpace(body)
	if len(body) > 0 && body[0] == '{' {
		return parseNextJSON(body)
	}
	if n, err := strconv.Atoi(string(body)); err == nil {
		return NextRequest{Batch: n}, nil
	}
	return NextRequest{Batch: 1}, nil
}

func parseNextJSON(body []byte) (q NextRequest, err error) {
	q, ok := scanNextJSON(body)
	if !ok {
		q, err = unmarshalNext(body)
	}
	if q.Heartbeat > 0 && q.Heartbeat > q.Expires/2 {
		return NextRequest{}, errHeartbeatTooLarge
	}
	return q, err
}

func unmarshalNext(body []byte) (NextRequest, error) {
	// The type has JetStream's name, because clients see that name in decoding errors.
	type JSApiConsumerGetNextRequest struct {
		PriorityGroup

		Expires   time.Duration `json:"expires,omitempty"`
		Batch     int           `json:"batch,omitempty"`
		MaxBytes  int           `json:"max_bytes,omitempty"`
		NoWait    bool          `json:"no_wait,omitempty"`
		Heartbeat time.Duration `json:"idle_heartbeat,omitempty"`
		Coalesce  bool          `json:"holdfast_coalesce,omitempty"`
		Worker    string        `json:"holdfast_worker,omitempty"`
		Workflows bool          `json:"holdfast_workflows,omitempty"`
		Process   uint64        `json:"holdfast_process,omitempty"`
		Attempts  int           `json:"holdfast_max_attempts,omitempty"`
		Ahead     bool          `json:"holdfast_ahead,omitempty"`

		RenewsFirst bool              `json:"holdfast_renews_first,omitempty"`
		DefaultIDs  bool              `json:"holdfast_default_ids,omitempty"`
		Versions    map[string]uint32 `json:"holdfast_versions,omitempty"`
	}
	var req JSApiConsumerGetNextRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return NextRequest{}, err //nolint:wrapcheck // Clients receive the text unchanged.
	}
	var versions []byte
	if len(req.Versions) > 0 {
		versions, _ = json.Marshal(req.Versions) // a map of strings to numbers cannot fail
	}
	if len(versions) > maxVersionsBytes {
		return NextRequest{}, errTooManyVersions
	}
	return NextRequest{
		Versions:    string(versions),
		Batch:       req.Batch,
		MaxBytes:    req.MaxBytes,
		Expires:     req.Expires,
		Heartbeat:   req.Heartbeat,
		NoWait:      req.NoWait,
		HasPriority: true, // the body was JSON
		Priority:    req.PriorityGroup,
		Coalesce:    req.Coalesce,
		Workflows:   req.Workflows,
		Ahead:       req.Ahead,
		DefaultIDs:  req.DefaultIDs,
		RenewsFirst: req.RenewsFirst,
		OmitsUnset:  unset.IsOldPull(body),
		Process:     req.Process,
		MaxAttempts: req.Attempts,
		Worker:      strings.Clone(strings.ToValidUTF8(req.Worker[:min(len(req.Worker), maxWorkerName)], "")),
	}, nil
}

// Statuses, each of which is sent on the first header line of a message without a body.
const (
	StatusHeartbeat        = "100 Idle Heartbeat"
	StatusFlowControl      = "100 FlowControl Request"
	StatusEOB              = "204 EOB"
	StatusNoMessages       = "404 No Messages"
	StatusMsgNotFound      = "404 Message Not Found"
	StatusNoResults        = "404 No Results"
	StatusRequestTimeout   = "408 Request Timeout"
	StatusRequestsPending  = "408 Requests Pending"
	StatusEmptyRequest     = "408 Empty Request"
	StatusMalformedRequest = "408 Malformed Request"
	StatusDirectBadRequest = "408 Bad Request"
	StatusPushBased        = "409 Consumer is push based"
	StatusMaxWaiting       = "409 Exceeded MaxWaiting"
	StatusMaxBytes         = "409 Message Size Exceeds MaxBytes"
	StatusBatchCompleted   = "409 Batch Completed"
	StatusConsumerDeleted  = "409 Consumer Deleted"
	StatusLeadershipChange = "409 Leadership Change"
	StatusServerShutdown   = "409 Server Shutdown"
	StatusRequiredLevel    = "412 Required Api Level"
	StatusTooManyResults   = "413 Too Many Results"
	StatusPinMismatch      = "423 Nats-Pin-Id mismatch"
	StatusWrongPin         = "423 Nats-Wrong-Pin-Id"
	StatusTooManyRequests  = "429 Too Many Requests"
	StatusNoResponders     = "503"
)

// Texts for StatusBadRequest about priority groups.
const (
	TextNotOverflow   = "Not a Overflow Priority consumer"
	TextNotPinned     = "Not a Pinned Client Priority consumer"
	TextPriorityRange = "Priority must be between 0 and 9"
	TextGroupMissing  = "Priority Group missing"
	TextGroupInvalid  = "Invalid Priority Group"
)

// MaxRequestPriority is the highest priority that a pull may have.
const MaxRequestPriority = 9

// Prefixes of the statuses that end with a detail.
const (
	statusBadRequest    = "400 Bad Request - "
	statusStoreError    = "500 "
	statusMaxBatch      = "409 Exceeded MaxRequestBatch of "
	statusMaxExpires    = "409 Exceeded MaxRequestExpires of "
	statusMaxBytesLimit = "409 Exceeded MaxRequestMaxBytes of "
)

// StatusBadRequest returns status 400 with a reason.
func StatusBadRequest(text string) string { return statusBadRequest + text }

// StatusError returns status 500 with a reason.
func StatusError(text string) string { return statusStoreError + text }

// StatusMaxRequestBatch returns status 409 for a pull whose batch exceeds the consumer's max_batch.
func StatusMaxRequestBatch(limit int) string { return statusMaxBatch + strconv.Itoa(limit) }

// StatusMaxRequestExpires returns status 409 for a pull whose expiry exceeds the consumer's max_expires.
func StatusMaxRequestExpires(limit time.Duration) string { return statusMaxExpires + limit.String() }

// StatusMaxRequestMaxBytes returns status 409 for a pull whose max_bytes exceeds the consumer's.
func StatusMaxRequestMaxBytes(limit int) string { return statusMaxBytesLimit + strconv.Itoa(limit) }

// AppendStatus appends the header block of a status message; the message has no body.
func AppendStatus(dst []byte, status string) []byte {
	return EndHeader(AppendStatusLine(dst, status))
}

// AppendStatusLine appends the first line of a status message, for AppendHeader and EndHeader to
// follow.
func AppendStatusLine(dst []byte, status string) []byte {
	dst = append(dst, HeaderVersion[:versionLen]...)
	dst = append(dst, ' ')
	dst = append(dst, status...)
	return append(dst, crlf...)
}

// AppendPendingStatus appends the header block of a status that ends a pull request. msgs and size are the messages and
// bytes that the request has not received.
func AppendPendingStatus(dst []byte, status string, msgs, size int) []byte {
	dst = AppendStatusLine(dst, status)
	dst = appendHeaderInt(dst, HdrPendingMessages, msgs)
	return EndHeader(appendHeaderInt(dst, HdrPendingBytes, size))
}

func appendHeaderInt(dst []byte, key string, value int) []byte {
	dst = append(dst, key...)
	dst = append(dst, ": "...)
	dst = strconv.AppendInt(dst, int64(value), 10)
	return append(dst, crlf...)
}

// AppendHeartbeat appends the header block of an idle heartbeat: the last consumer and stream
// sequence delivered, and the subject of an unanswered flow-control request, if any.
func AppendHeartbeat(dst []byte, lastConsumer, lastStream uint64, stalled string) []byte {
	dst = AppendStatusLine(dst, StatusHeartbeat)
	dst = AppendHeaderUint(dst, HdrLastConsumer, lastConsumer)
	dst = AppendHeaderUint(dst, HdrLastStream, lastStream)
	if stalled != "" {
		dst = AppendHeader(dst, HdrStalled, stalled)
	}
	return EndHeader(dst)
}
