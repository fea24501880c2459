package gateway

import (
	"encoding/json"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// jobView is a job in a reply. A link gets it without jobDetails.
type jobView struct {
	Seq             uint64          `json:"seq"`
	Duplicate       *bool           `json:"duplicate,omitempty"`
	State           jsapi.JobState  `json:"state,omitempty"`
	Result          json.RawMessage `json:"result,omitempty"`
	ResultBase64    []byte          `json:"result_base64,omitempty"`
	ResultTruncated bool            `json:"result_truncated,omitempty"`
	ResultError     string          `json:"result_error,omitempty"`
	Incomplete      bool            `json:"incomplete,omitempty"`
	Warning         string          `json:"warning,omitempty"`
	*jobDetails                     //nolint:embeddedstructfieldcheck // the order of the JSON
}

type jobDetails struct {
	Error     string        `json:"error,omitempty"`
	Reason    string        `json:"reason,omitempty"`
	ID        string        `json:"id,omitempty"`
	Tenant    string        `json:"tenant,omitempty"`
	Key       string        `json:"key,omitempty"`
	Labels    jsapi.Labels  `json:"labels,omitempty"`
	HeldBy    jsapi.JobHold `json:"held_by,omitempty"`
	Attempts  uint64        `json:"attempts,omitempty"`
	Progress  string        `json:"progress,omitempty"`
	Published time.Time     `json:"published,omitzero"`
	Due       time.Time     `json:"due,omitzero"`
	Started   time.Time     `json:"started,omitzero"`
	Ended     time.Time     `json:"ended,omitzero"`
}

func (x *exchange) viewOf(job *jsapi.JobInfo) *jobView {
	view := &jobView{Seq: job.Seq, State: job.State, ResultTruncated: job.ResultTruncated, ResultError: job.ResultError()}
	switch {
	case view.ResultError != "":
	case isJSON(job.Result) && !job.ResultTruncated:
		view.Result = job.Result
	default:
		view.ResultBase64 = job.Result
	}
	if x.link != nil {
		return view
	}
	view.jobDetails = &jobDetails{
		Reason: job.Reason, ID: job.ID, Tenant: job.Tenant, Key: job.Key, HeldBy: job.HeldBy, Attempts: job.Attempts,
		Labels: job.Labels, Progress: job.Progress, Published: job.Published, Due: job.Due,
		Started: job.Started, Ended: job.Ended,
	}
	if !job.HeldUntil.IsZero() {
		view.Due = job.HeldUntil
	}
	if job.State != jsapi.JobDone {
		view.Error = natsclient.LastError(job).Text
	}
	return view
}

func isJSON(data []byte) bool { return json.Valid(data) && utf8.Valid(data) }
