package jobclient

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// OutputRequest asks for a page of a job's output. docs/reference/output-protocol.md describes the fields in this file.
type OutputRequest struct {
	Seq    uint64   `json:"seq"`
	After  uint64   `json:"output_after"`
	Topics []string `json:"output_topics,omitempty"`
	Wait   string   `json:"wait,omitempty"`
}

// OutputPage is the reply to an OutputRequest.
type OutputPage struct {
	Seq        uint64         `json:"seq"`
	Lines      []OutputLine   `json:"lines"`
	Next       uint64         `json:"next"`
	More       bool           `json:"more"`
	Gap        bool           `json:"gap"`
	End        *jsapi.JobInfo `json:"end"`
	Incomplete bool           `json:"incomplete"`
}

// The types of the lines without a value, and the topic of log lines.
const (
	LineVoid = "void"
	LineGap  = "gap"
	TopicLog = "log"
)

// OutputLine is a value, a log line, a void or a gap.
type OutputLine struct {
	Position uint64          `json:"position,omitempty"`
	Type     string          `json:"type,omitempty"`
	Topic    string          `json:"topic,omitempty"`
	Step     string          `json:"step,omitempty"`
	Level    string          `json:"level,omitempty"`
	Time     int64           `json:"time,omitempty"`
	Attempt  uint64          `json:"attempt,omitempty"`
	From     uint64          `json:"from,omitempty"`
	All      bool            `json:"all,omitempty"`
	Reason   string          `json:"reason,omitempty"`
	Value    json.RawMessage `json:"value,omitempty"`
}

// Text returns a string as it is, and any other value as JSON without the server's escapes for HTML.
func (l *OutputLine) Text() (text string, isString bool) {
	if len(l.Value) > 0 && l.Value[0] == '"' && json.Unmarshal(l.Value, &text) == nil {
		return text, true
	}
	text = string(l.Value)
	if strings.Contains(text, `\u00`) {
		text = strings.NewReplacer(`\\`, `\\`, `\u003c`, "<", `\u003e`, ">", `\u0026`, "&").Replace(text)
	}
	return text, false
}

// Withdraws reports whether a void applies to an earlier line.
func (l *OutputLine) Withdraws(earlier OutputLine) bool {
	return earlier.Type == "" && earlier.Topic != TopicLog && earlier.Position >= l.From && (l.All || earlier.Step == l.Step)
}

// ReadOutput returns a page of a job's output.
func (c Client) ReadOutput(ctx context.Context, queue string, request OutputRequest) (OutputPage, error) {
	page, err := callStream[OutputPage](ctx, c, jsapi.VerbJobInfo, queue, request)
	return page, err
}
