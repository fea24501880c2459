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
	// Ask is the ID of an ask, whose answer ends the wait.
	Ask string `json:"ask,omitempty"`
	// Until is the deadline in Unix milliseconds, or 0 for none.
	Until int64 `json:"until,omitempty"`
	// Retry marks the backoff of a step that has failed.
	Retry bool `json:"retry,omitempty"`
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
