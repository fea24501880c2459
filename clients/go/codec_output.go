package holdfast

import "encoding/json"

const (
	hdrEmitted = "Holdfast-Journal-Emitted"

	outputValue = "line"
	outputVoid  = "void"
	outputGap   = "gap"
	outputEnd   = "end"
)

// An outputLine is a line of the output protocol, in a worker's reply or in a page. A value has no Type.
type outputLine struct {
	Type  string          `json:"type,omitempty"`
	Topic string          `json:"topic,omitempty"`
	Step  string          `json:"step,omitempty"`
	Once  string          `json:"once,omitempty"`
	Level string          `json:"level,omitempty"`
	Time  int64           `json:"time,omitempty"`
	Value json.RawMessage `json:"value,omitempty"`

	// The server sets the rest.
	Position uint64 `json:"position,omitempty"`
	Attempt  int    `json:"attempt,omitempty"`
	From     uint64 `json:"from,omitempty"`
	All      bool   `json:"all,omitempty"`
	Reason   string `json:"reason,omitempty"`
}

// An outputPage is the reply to an INFO with output_after.
type outputPage struct {
	Seq, Next       uint64
	QueueID         string `json:"queue_id"`
	Lines           []outputLine
	Gap, Incomplete bool
	End             *outcome
}
