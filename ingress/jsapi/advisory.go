package jsapi

import "time"

// Event holds the fields that every advisory has. ID is unique, and Time is in UTC.
type Event struct {
	Type string    `json:"type"`
	ID   string    `json:"id"`
	Time time.Time `json:"timestamp"`
}

const (
	advisoryType = "io.nats.jetstream.advisory.v1."
	metricType   = "io.nats.jetstream.metric.v1."
)

// NewEvent returns the common fields of an advisory. kind is one of the Advisory… or Metric… constants.
func NewEvent(kind, id string, now time.Time) Event {
	return Event{Type: kind, ID: id, Time: now.UTC()}
}

// The types of advisories.
const (
	AdvisoryAPIAudit       = advisoryType + "api_audit"
	AdvisoryStreamAction   = advisoryType + "stream_action"
	AdvisoryConsumerAction = advisoryType + "consumer_action"
	AdvisoryConsumerPause  = advisoryType + "consumer_pause"
	AdvisoryMaxDeliver     = advisoryType + "max_deliver"
	AdvisoryNak            = advisoryType + "nak"
	AdvisoryTerminated     = advisoryType + "terminated"
	AdvisoryPinned         = advisoryType + "consumer_group_pinned"
	AdvisoryUnpinned       = advisoryType + "consumer_group_unpinned"
	AdvisoryBatchAbandoned = advisoryType + "stream_batch_abandoned"
	MetricConsumerAck      = metricType + "consumer_ack"
)

// Subjects of advisories. Those that end in a dot are followed by <stream> or <stream>.<consumer>.
const (
	SubjectAPIAudit        = "$JS.EVENT.ADVISORY.API"
	SubjectStreamCreated   = "$JS.EVENT.ADVISORY.STREAM.CREATED."
	SubjectStreamDeleted   = "$JS.EVENT.ADVISORY.STREAM.DELETED."
	SubjectStreamUpdated   = "$JS.EVENT.ADVISORY.STREAM.UPDATED."
	SubjectBatchAbandoned  = "$JS.EVENT.ADVISORY.STREAM.BATCH_ABANDONED."
	SubjectConsumerCreated = "$JS.EVENT.ADVISORY.CONSUMER.CREATED."
	SubjectConsumerDeleted = "$JS.EVENT.ADVISORY.CONSUMER.DELETED."
	SubjectConsumerPause   = "$JS.EVENT.ADVISORY.CONSUMER.PAUSE."
	SubjectMaxDeliveries   = "$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES."
	SubjectMsgNaked        = "$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED."
	SubjectMsgTerminated   = "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED."
	SubjectPinned          = "$JS.EVENT.ADVISORY.CONSUMER.PINNED."
	SubjectUnpinned        = "$JS.EVENT.ADVISORY.CONSUMER.UNPINNED."
	SubjectMetricAck       = "$JS.EVENT.METRIC.CONSUMER.ACK."
)

// Action is the change that a stream or consumer advisory reports.
type Action string

// The actions.
const (
	ActionCreated  Action = "create"
	ActionDeleted  Action = "delete"
	ActionModified Action = "modify"
)

// StreamActionAdvisory reports that a stream was created, deleted or updated.
type StreamActionAdvisory struct {
	Event
	Stream string `json:"stream"`
	Action Action `json:"action"`
	Domain string `json:"domain,omitempty"`
}

// ConsumerActionAdvisory reports that a consumer was created or deleted.
type ConsumerActionAdvisory struct {
	Event
	Stream   string `json:"stream"`
	Consumer string `json:"consumer"`
	Action   Action `json:"action"`
	Domain   string `json:"domain,omitempty"`
}

// ConsumerPauseAdvisory reports that a consumer was paused or resumed.
type ConsumerPauseAdvisory struct {
	Event
	Stream     string    `json:"stream"`
	Consumer   string    `json:"consumer"`
	Paused     bool      `json:"paused"`
	PauseUntil time.Time `json:"pause_until"`
	Domain     string    `json:"domain,omitempty"`
}

// MaxDeliverAdvisory reports that a message was delivered max_deliver times without an ack.
type MaxDeliverAdvisory struct {
	Event
	Stream     string `json:"stream"`
	Consumer   string `json:"consumer"`
	StreamSeq  uint64 `json:"stream_seq"`
	Deliveries uint64 `json:"deliveries"`
	Domain     string `json:"domain,omitempty"`
}

// NakAdvisory reports that a client has sent a nak for a message.
type NakAdvisory struct {
	Event
	Stream      string `json:"stream"`
	Consumer    string `json:"consumer"`
	ConsumerSeq uint64 `json:"consumer_seq"`
	StreamSeq   uint64 `json:"stream_seq"`
	Deliveries  uint64 `json:"deliveries"`
	Domain      string `json:"domain,omitempty"`
}

// TerminatedAdvisory reports that a message will not be delivered again.
type TerminatedAdvisory struct {
	Event
	Stream      string `json:"stream"`
	Consumer    string `json:"consumer"`
	ConsumerSeq uint64 `json:"consumer_seq"`
	StreamSeq   uint64 `json:"stream_seq"`
	Deliveries  uint64 `json:"deliveries"`
	Reason      string `json:"reason,omitempty"`
	Domain      string `json:"domain,omitempty"`
}

// AckMetric reports one sampled ack; Delay is nanoseconds since the delivery.
type AckMetric struct {
	Event
	Stream      string `json:"stream"`
	Consumer    string `json:"consumer"`
	ConsumerSeq uint64 `json:"consumer_seq"`
	StreamSeq   uint64 `json:"stream_seq"`
	Delay       int64  `json:"ack_time"`
	Deliveries  uint64 `json:"deliveries"`
	Domain      string `json:"domain,omitempty"`
}

// PinnedAdvisory reports that a priority group has a new pinned client.
type PinnedAdvisory struct {
	Event
	Account  string `json:"account,omitempty"`
	Stream   string `json:"stream"`
	Consumer string `json:"consumer"`
	Domain   string `json:"domain,omitempty"`
	Group    string `json:"group"`
	PinnedID string `json:"pinned_id"`
}

// Reasons of UnpinnedAdvisory.
const (
	UnpinAdmin   = "admin"
	UnpinTimeout = "timeout"
)

// UnpinnedAdvisory reports that a priority group has lost its pinned client.
type UnpinnedAdvisory struct {
	Event
	Account  string `json:"account,omitempty"`
	Stream   string `json:"stream"`
	Consumer string `json:"consumer"`
	Domain   string `json:"domain,omitempty"`
	Group    string `json:"group"`
	Reason   string `json:"reason"`
}

// Reasons of BatchAbandonedAdvisory.
const (
	BatchTimeout     = "timeout"
	BatchLarge       = "large"
	BatchIncomplete  = "incomplete"
	BatchUnsupported = "unsupported"
)

// BatchAbandonedAdvisory reports that an atomic batch was dropped.
type BatchAbandonedAdvisory struct {
	Event
	Account string `json:"account,omitempty"`
	Stream  string `json:"stream"`
	Domain  string `json:"domain,omitempty"`
	BatchID string `json:"batch"`
	Reason  string `json:"reason"`
}

// ClientInfo describes the client in an advisory. It has fewer fields than JetStream's, because only the server that the
// client is connected to knows the rest.
type ClientInfo struct {
	Account string `json:"acc,omitempty"`
	Server  string `json:"server,omitempty"`
}

// APIAuditAdvisory reports one API request and its reply.
type APIAuditAdvisory struct {
	Event
	Server   string      `json:"server"`
	Client   *ClientInfo `json:"client"`
	Subject  string      `json:"subject"`
	Request  string      `json:"request,omitempty"`
	Response string      `json:"response"`
	Domain   string      `json:"domain,omitempty"`
}
