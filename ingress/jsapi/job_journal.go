package jsapi

import "time"

// JobJournal describes the entries that a workflow has saved.
type JobJournal struct {
	// Entries and Bytes are the size of the whole journal.
	Entries int `json:"entries"`
	Bytes   int `json:"bytes"`
	// Lines is the page that JobInfoRequest.JournalFrom requests. Each line has a time in Unix milliseconds, a tab and an
	// entry. A value that does not fit into the record or the page is replaced by "#" and its size.
	Lines string `json:"lines,omitempty"`
	// Next is the JournalFrom of the next page, or 0 after the last.
	Next int `json:"next,omitempty"`
	// Omitted is how many of the first entries a record has dropped. No page begins before that index.
	Omitted int `json:"omitted,omitempty"`
}

// JobWait is one wait of a suspended workflow. It ends with the first of its events.
type JobWait struct {
	Name    string   `json:"name"`
	Signals []string `json:"signals,omitempty"`
	Topics  []string `json:"topics,omitempty"`
	Batch   string   `json:"batch,omitempty"`
	// All collects the messages of the wait's one topic until its deadline, or until they fill a list.
	All bool `json:"all,omitempty"`
	// Ask is the ID of an ask, whose answer ends the wait.
	Ask string `json:"ask,omitempty"`
	// Until is the deadline in Unix milliseconds, or 0 for none.
	Until int64 `json:"until,omitempty"`
	// Retry marks the backoff of a step that has failed.
	Retry bool `json:"retry,omitempty"`
}

// IsTimer reports whether only its deadline ends the wait, so that reaching the deadline is no timeout.
func (w *JobWait) IsTimer() bool { return len(w.Signals)+len(w.Topics)+len(w.Batch)+len(w.Ask) == 0 }

// DelayWait is the name that OpenWaits gives to the delay, backoff or sleep of a job that is not a suspended workflow.
const DelayWait = "delay"

// OpenWaits returns the waits that JOB.RUN can name. Those of a job that is not a suspended workflow are named after its
// signal or its batches, or else DelayWait.
func (j *JobInfo) OpenWaits() (waits []JobWait) {
	var until int64
	if !j.Due.IsZero() {
		until = j.Due.UnixMilli()
	}
	switch {
	case len(j.Waits) > 0:
		return j.Waits
	case j.State == JobWaiting:
		for _, batch := range j.WaitingFor {
			waits = append(waits, JobWait{Name: batch, Batch: batch})
		}
	case j.State != JobDelayed && j.State != JobBlocked:
	case j.WaitingForSignal != "":
		waits = []JobWait{{Name: j.WaitingForSignal, Signals: []string{j.WaitingForSignal}, Until: until}}
	default:
		waits = []JobWait{{Name: DelayWait, Until: until, Retry: j.Retrying()}}
	}
	return waits
}

// JobMessage is a message that a job has not received.
type JobMessage struct {
	Topic string    `json:"topic"`
	Time  time.Time `json:"time"`
	Value []byte    `json:"value,omitempty"`
}

// JobForgetRequest is the body of JOB.FORGET, which makes a workflow that is not running repeat a step.
type JobForgetRequest struct {
	JobRef
	Step string `json:"step"`
}
