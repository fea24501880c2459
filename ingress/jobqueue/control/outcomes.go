package control

import (
	"bytes"
	"encoding/base64"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

const (
	// maxAwaited is how many jobs one request may name.
	maxAwaited = 256
	// lookupStep is the most jobs that one step reads. The step ends earlier once it has read listStepBytes.
	lookupStep = 32
)

// An outcome has the fields of a jsapi.JobInfo that describe how the job has ended. Only For is set if the job is
// unknown, or if the fields do not fit in a reply.
type outcome struct {
	// For is the sequence in the request. Seq differs after a redrive.
	For             uint64           `json:"for"`
	Seq             uint64           `json:"seq,omitempty"`
	State           jsapi.JobState   `json:"state,omitempty"`
	Result          []byte           `json:"result,omitempty"`
	ResultSize      int              `json:"result_size,omitempty"` // see hdrMaxResult
	ResultTruncated bool             `json:"result_truncated,omitempty"`
	Reason          string           `json:"reason,omitempty"`
	Errors          []jsapi.JobError `json:"errors,omitempty"` // the last one, unless the job is done
}

func outcomeOf(info *jsapi.JobInfo) *outcome {
	o := &outcome{
		Seq: info.Seq, State: info.State, Reason: info.Reason,
		Result: bytes.Clone(info.Result), ResultTruncated: info.ResultTruncated,
	}
	if n := len(info.Errors); n > 0 && info.State != jsapi.JobDone {
		o.Errors = slices.Clone(info.Errors[n-1:])
	}
	return o
}

// size returns an upper bound of the outcome's JSON.
func (o *outcome) size() int {
	size := resultOverhead + base64.StdEncoding.EncodedLen(len(o.Result))
	for _, e := range o.Errors {
		size += pageOverhead + escapedByte*(len(e.Text)+len(e.Fields))
	}
	return size
}

type outcomesResponse struct {
	jsapi.Response
	Outcomes []outcome `json:"outcomes"`
}

// outcomeSearch finds the jobs of an INFO with "seqs" that have ended. It makes passes over them, each in several
// steps.
type outcomeSearch struct {
	queue *Queue
	asked []uint64
	limit int // of the size of all outcomes
	watch func(watched)

	maxResult int

	epoch    int      // Queue.epoch when the fields below were reset
	latest   []uint64 // the sequences in asked, after their redrives
	next     int      // the index in asked at which the pass continues
	changed  bool     // a job may have ended since the pass began
	outcomes []outcome
	size     int
}

// step continues the search, and reports whether a pass is complete.
func (x *outcomeSearch) step(s *plan.Stream) (complete bool) {
	if x.epoch != x.queue.epoch {
		x.epoch = x.queue.epoch
		x.latest = slices.Clone(x.asked)
		x.outcomes = []outcome{}
		x.next, x.size = 0, 0
	}
	if x.changed && x.next == len(x.asked) && len(x.outcomes) == 0 {
		x.next, x.changed = 0, false
	}
	for work := 0; x.next < len(x.asked); x.next++ {
		if work >= listStepBytes {
			return false
		}
		ended, cost := x.findOutcome(s, &x.latest[x.next])
		work += cost
		if ended != nil && !x.addOutcome(*ended) {
			x.next = len(x.asked)
			break
		}
	}
	return len(x.outcomes) > 0 || !x.changed
}

// addOutcome adds the outcome of the current job to the reply. It returns false if the reply has no space for it.
func (x *outcomeSearch) addOutcome(ended outcome) bool {
	ended.limitResult(x.maxResult)
	if ended.size() > x.limit {
		ended = outcome{}
	}
	x.size += ended.size()
	if x.size > min(x.limit, maxListData) && len(x.outcomes) > 0 {
		return false
	}
	ended.For = x.asked[x.next]
	x.outcomes = append(x.outcomes, ended)
	return true
}

// findOutcome returns the outcome of a job, or nil if it is pending, and the cost in bytes. If the job was redriven, it
// sets *seq to its latest successor.
func (x *outcomeSearch) findOutcome(s *plan.Stream, seq *uint64) (ended *outcome, work int) {
	q, waits := x.queue, x.queue.env.Waits
	if waits.isPending(q.keyOf(*seq)) {
		return nil, 0
	}
	ended, _ = waits.recall(q.keyOf(*seq))
	if ended != nil && ended.State == jsapi.JobDone { // no redrive can follow
		return ended, 0
	}
	work = listStepBytes / lookupStep
	if latest := q.followRedrives(s, *seq); latest != *seq {
		*seq = latest
		x.watch(watched{seq: latest})
	}
	if m := s.Planned(*seq); m != nil {
		work += len(m.Payload)
		if info := q.describeJob(s, m); info.State.Final() {
			return outcomeOf(info), work
		}
		waits.remember(q.keyOf(*seq), nil)
		return nil, work
	}
	if info := q.env.History.RecordIf(*seq, ""); info != nil {
		return outcomeOf(info), work + len(info.Result)
	}
	if info := q.env.Removals.DescribeJob(*seq); info != nil {
		return outcomeOf(info), work + info.Size
	}
	ended, _ = waits.recall(q.keyOf(*seq))
	if ended == nil {
		ended = &outcome{}
	}
	return ended, work
}
