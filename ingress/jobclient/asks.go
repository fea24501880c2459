package jobclient

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// OpenAsk is an open ask with the job that waits for it.
type OpenAsk struct {
	jsapi.JobAsk
	Seq     uint64 `json:"seq"`
	Subject string `json:"subject"`
	Tenant  string `json:"tenant,omitempty"`
	JobID   string `json:"-"`
}

// AskPage is a part of a queue's open asks, by the sequence of their jobs.
type AskPage struct {
	Asks []OpenAsk `json:"asks"`
	// Next is the sequence from which the list continues, or 0 at its end.
	Next uint64 `json:"next,omitempty"`
}

// AsksOf returns the asks in a reply to jsapi.JobViewAsks.
func AsksOf(reply *jsapi.JobListResponse) AskPage {
	page := AskPage{Asks: []OpenAsk{}, Next: reply.Next}
	for i := range reply.Jobs {
		job := &reply.Jobs[i]
		for _, ask := range job.Asks {
			open := OpenAsk{JobAsk: ask, Seq: job.Seq, Subject: job.Subject, Tenant: job.Tenant, JobID: job.ID}
			page.Asks = append(page.Asks, open)
		}
	}
	return page
}

// ListAsks returns the open asks of a tenant, or of all if that is empty, from a job on. It stops after the job with which
// it reaches limit, unless that is negative.
func (c Client) ListAsks(ctx context.Context, queue, tenant string, from uint64, limit int) (AskPage, error) {
	var found jsapi.JobListResponse
	count := 0
	request := jsapi.JobListRequest{View: jsapi.JobViewAsks, Tenant: tenant, From: from}
	err := c.ScanJobs(ctx, queue, request, func(job *jsapi.JobInfo) bool {
		if limit >= 0 && count >= limit {
			found.Next = job.Seq
			return false
		}
		found.Jobs = append(found.Jobs, *job)
		count += len(job.Asks)
		return true
	})
	return AsksOf(&found), err
}

// IsClosed reports whether the server has rejected an answer because its ask is closed.
func IsClosed(err error) bool {
	rejection, ok := errors.AsType[*jsapi.Error](err)
	return ok && rejection.Reason == jsapi.ReasonClosed
}

// How long, and how often, AwaitVerdict polls.
const (
	verdictTime = 3 * time.Second
	verdictPoll = 50 * time.Millisecond
	// verdictEntries is how many of a journal's newest entries are searched for the answer.
	verdictEntries = 64
)

// Verdict is what a worker has made of an answer. It is empty if no worker has read the answer yet.
type Verdict struct {
	Accepted bool `json:"accepted,omitempty"`
	// Rejected is the worker's reason. The ask is then open again.
	Rejected string `json:"rejected,omitempty"`
}

// AwaitVerdict waits briefly until a worker has read the stored answer to an ask of the job seq. The answer stays stored
// whatever happens, so a failed request only leaves the verdict empty.
func (c Client) AwaitVerdict(ctx context.Context, queue string, seq uint64, ask string) Verdict {
	ctx, cancel := context.WithTimeout(ctx, verdictTime)
	defer cancel()
	for {
		job, err := c.RequestJob(ctx, jsapi.VerbJobInfo, queue, jsapi.JobRef{Seq: seq})
		if err != nil {
			return Verdict{}
		}
		if i := slices.IndexFunc(job.Asks, func(open jsapi.JobAsk) bool { return open.ID == ask }); i >= 0 {
			return Verdict{Rejected: job.Asks[i].Rejected}
		}
		accepted := c.hasSavedAnswer(ctx, queue, job, ask)
		runsSoon := job.State == jsapi.JobRunning || job.HeldBy == jsapi.HeldByBacklog
		if accepted || !runsSoon {
			return Verdict{Accepted: accepted}
		}
		select {
		case <-ctx.Done():
			return Verdict{}
		case <-time.After(verdictPoll):
		}
	}
}

func (c Client) hasSavedAnswer(ctx context.Context, queue string, job *jsapi.JobInfo, ask string) (saved bool) {
	if job.Journal == nil {
		return false
	}
	_, _ = c.scanJournal(ctx, queue, job.Seq, max(job.Journal.Entries-verdictEntries, 0), func(e *entry) bool {
		saved = e.Kind == "ask" && e.State == "done" && e.Ask == ask
		return !saved
	})
	return saved
}

// DescribeAnswer returns what an ask takes, for people, or "" if it takes any JSON.
func DescribeAnswer(ask *jsapi.JobAsk) string {
	return cmp.Or(ask.Shape, strings.Join(ask.Accepts, " | "))
}

// QuestionText returns the question of an ask for people: a string as its text, and any other JSON with indent, and with
// no more escapes than JSON needs.
func QuestionText(question []byte, indent string) string {
	var text string
	if json.Unmarshal(question, &text) == nil && text != "" {
		return text
	}
	value := jsontext.Value(bytes.Clone(question))
	options := []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}
	if indent != "" {
		options = append(options, jsontext.WithIndent(indent))
	}
	if value.Format(options...) != nil {
		return string(question)
	}
	return string(value)
}
