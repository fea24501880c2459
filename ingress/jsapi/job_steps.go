package jsapi

// Headers of a worker's reply.
const (
	// HdrJobCheckpoint replaces the job's checkpoint with its value, in standard base64. An empty one removes it. It is
	// committed with the reply, and later deliveries of the job carry it. It needs history.
	HdrJobCheckpoint = "Holdfast-Checkpoint"
	// HdrJobRetryAfter is the delay of a nak, whose body can then hold the error.
	HdrJobRetryAfter = "Holdfast-Retry-After"
)

// A worker's reply that reads or awaits a signal, and the server's responses about signals and checkpoints.
const (
	// ReplySignal is followed by a signal's name and a timeout, which may be DelayForever. An empty response means that the
	// job is suspended until the signal is stored or the time is up. After any other response it keeps running.
	ReplySignal = "+SIGNAL"
	// ReplyValue starts the response to a ReplySignal whose signal is stored. The value follows after one space.
	ReplyValue = "+VALUE"
	// ReplyErrNoSignal is the response to a ReplySignal with the timeout 0s whose signal is not stored.
	ReplyErrNoSignal = ReplyErrPrefix + "no signal"
	// ReplyErrBadSignal rejects the name or timeout of a ReplySignal.
	ReplyErrBadSignal = ReplyErrPrefix + "bad signal"
	// ReplyErrBadCheckpoint rejects a reply whose HdrJobCheckpoint is not base64.
	ReplyErrBadCheckpoint = ReplyErrPrefix + "bad checkpoint"
)

// Limits of checkpoints and errors.
const (
	// MaxJobCheckpoint is the most bytes in a checkpoint.
	MaxJobCheckpoint = 256 << 10
	// MaxJobErrorBytes is the number of bytes that an error is truncated to.
	MaxJobErrorBytes = 8 << 10
)

// JobSignal is a named value that is stored with a job.
type JobSignal struct {
	Name  string `json:"name"`
	Value []byte `json:"value,omitempty"`
	// Omitted is set if the info or the record of the job had no space for the value.
	Omitted bool `json:"omitted,omitempty"`
}

// JobSignalRequest is the body of JOB.SIGNAL.
type JobSignalRequest struct {
	JobRef
	// Name has 1 to 255 bytes without spaces or control characters.
	Name  string `json:"name"`
	Value []byte `json:"value,omitempty"`
	// Topic, in place of Name, sends a message to the job's mailbox, which ignores a repeated MessageID. It needs history.
	Topic     string `json:"topic,omitempty"`
	MessageID string `json:"message_id,omitempty"`
	// Ask, in place of Name and of the job, answers the ask with that ID. Tenant then confines the answer to the jobs of
	// a tenant. Its reply is a JobAnswerResponse.
	Ask string `json:"ask,omitempty"`
}

// JobSignalResponse is the reply to JOB.SIGNAL. JobInfo is nil after an error.
type JobSignalResponse struct {
	Response
	*JobInfo
	// Duplicate is set if the name had a value already, which stays, or if the job has seen the message ID.
	Duplicate bool `json:"duplicate,omitempty"`
}
