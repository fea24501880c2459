package jsapi

import (
	"encoding/json"
	"regexp"
	"strconv"
	"time"
)

// Limits of asks.
const (
	// MaxJobQuestion is the most bytes in the JSON of a question.
	MaxJobQuestion = 8 << 10
	// MaxJobAskText is the most bytes in JobAsk.Shape and JobAsk.Rejected.
	MaxJobAskText = 1 << 10
	// MaxJobAsks is the most asks of a job that are open, or have an answer which the job has not read.
	MaxJobAsks = 64
)

// HdrJobSender names a signal's sender, such as a signed link. Once a restart has consumed a signal with this header, a
// later signal with the same header is a duplicate.
const HdrJobSender = "X-Holdfast-Sender"

// ReasonClosed is the Reason of the error for an answer whose ask is not open, and has had no answer.
const ReasonClosed = "closed"

// JobAsk is an open question of a workflow, which takes one answer.
type JobAsk struct {
	ID       string          `json:"id"`
	Name     string          `json:"name"`
	Question json.RawMessage `json:"question,omitempty"`
	Asked    time.Time       `json:"asked"`
	// Deadline is zero if the ask has none.
	Deadline time.Time `json:"deadline,omitzero"`
	// Accepts has the kinds of JSON that the ask takes, or is empty if it takes any. Shape is the worker's description of
	// the answer, for people.
	Accepts []string `json:"accepts,omitempty"`
	Shape   string   `json:"shape,omitempty"`
	// Rejected is why the worker has rejected the last answer.
	Rejected string `json:"rejected,omitempty"`
}

var askID = regexp.MustCompile(`^([1-9]\d{0,19})-[A-Za-z0-9]{16,64}$`)

// AskSeq returns the sequence that the job of an ask had when it asked, or 0 if the text is not the ID of an ask.
func AskSeq(id string) uint64 {
	parts := askID.FindStringSubmatch(id)
	if parts == nil {
		return 0
	}
	seq, err := strconv.ParseUint(parts[1], 10, 64)
	if err != nil {
		return 0
	}
	return seq
}

// JobAnswerResponse is the reply to a JOB.SIGNAL that answers an ask.
type JobAnswerResponse struct {
	Response
	// Seq and State are those of the job.
	Seq   uint64   `json:"seq"`
	State JobState `json:"state"`
	// Duplicate is set if the ask had an answer already, which stays.
	Duplicate bool `json:"duplicate,omitempty"`
}
