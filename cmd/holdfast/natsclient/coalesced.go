package natsclient

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/coalesce"
)

// NewCoalesced returns a message for a number of jobs, without its body. It is safe to repeat for two minutes.
func NewCoalesced(subject string, count int) *nats.Msg {
	return &nats.Msg{Subject: subject, Header: nats.Header{
		coalesce.Header: {strconv.Itoa(count)}, jsapi.HdrMsgID: {rand.Text()}, coalesce.HeaderFillOptions: {"true"},
	}}
}

// AppendJob adds a job to the body of a coalesced message. Each line of headers ends in CRLF.
func AppendJob(body []byte, headers string, payload []byte) []byte {
	return coalesce.AppendField(coalesce.AppendField(body, headers), payload)
}

// CoalescedReply is the reply to a coalesced enqueue.
type CoalescedReply struct {
	Stream     string   `json:"stream"`
	QueueID    string   `json:"queue_id"`
	Seqs       []uint64 `json:"seqs"`
	Duplicates []int    `json:"duplicates"`
	Errors     []struct {
		jsapi.Error
		Index int `json:"index"`
	} `json:"errors"`
}

// Enqueued is the outcome of one job's enqueue.
type Enqueued struct {
	Queue     string
	QueueID   string
	Seq       uint64
	Duplicate bool
	Err       error
}

// Outcomes returns the outcome of each of the message's jobs.
func (r *CoalescedReply) Outcomes(count int) ([]Enqueued, error) {
	if len(r.Seqs) != count {
		return nil, fmt.Errorf("the reply has %d sequences for %d jobs; check that --server is a Holdfast node",
			len(r.Seqs), count)
	}
	outcomes := make([]Enqueued, count)
	for i, seq := range r.Seqs {
		outcomes[i] = Enqueued{Queue: r.Stream, QueueID: r.QueueID, Seq: seq, Duplicate: slices.Contains(r.Duplicates, i)}
	}
	for _, e := range r.Errors {
		if e.Index >= 0 && e.Index < count {
			outcomes[e.Index].Err = &e.Error
		}
	}
	return outcomes, nil
}
