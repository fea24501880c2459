package jobclient

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// OpenAsk is an open ask with the job that waits for it.
type OpenAsk struct {
	jsapi.JobAsk
	Seq     uint64 `json:"seq"`
	Subject string `json:"subject"`
	Tenant  string `json:"tenant,omitempty"`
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
			page.Asks = append(page.Asks, OpenAsk{JobAsk: ask, Seq: job.Seq, Subject: job.Subject, Tenant: job.Tenant})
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
