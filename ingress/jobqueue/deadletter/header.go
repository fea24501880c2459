package deadletter

import (
	"bytes"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/labelindex"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Job is a dead job that is still in its queue.
type Job struct {
	Consumer        string
	Seq, Deliveries uint64
	// Reason is nak, ack_wait or term. Detail is the text of a term, without control characters.
	Reason, Detail string

	saved      []byte // see Jobs.Export
	hasJournal bool   // it has rows in the queue's Stores
	failureSeq uint64 // its failure job, or 0
	version    int    // of its journal
	tags       labelindex.Tags
}

const crlf = "\r\n"

// letterHeader returns the header block of the dead letter of a job. The new headers come first, so that nothing in a
// malformed block can hide or precede them.
func letterHeader(job *Job, m *record.Message) []byte {
	h := jsapi.BeginHeader(make([]byte, 0, len(m.Header)+len(job.Consumer)+len(job.Detail)+256), nil)
	h = jsapi.AppendHeader(h, jsapi.HdrDeadReason, job.Reason)
	if job.Detail != "" {
		h = jsapi.AppendHeader(h, jsapi.HdrDeadDetail, job.Detail)
	}
	h = jsapi.AppendHeaderUint(h, jsapi.HdrDeadSequence, job.Seq)
	h = jsapi.AppendHeader(h, jsapi.HdrDeadConsumer, job.Consumer)
	h = jsapi.AppendHeaderUint(h, jsapi.HdrDeadDeliveries, job.Deliveries)
	h = jsapi.AppendHeader(h, jsapi.HdrDeadPublished, time.Unix(0, m.Time).UTC().Format(time.RFC3339Nano))
	if job.saved != nil {
		h = jsapi.AppendHeaderUint(h, hdrSaved, uint64(len(job.saved)))
	}
	if job.hasJournal {
		h = jsapi.AppendHeader(h, hdrJournal, "true")
	}
	if job.failureSeq != 0 {
		h = jsapi.AppendHeaderUint(h, hdrFailure, job.failureSeq)
	}
	if job.version != 0 {
		h = jsapi.AppendHeaderUint(h, hdrVersion, uint64(job.version))
	}
	if job.tags != nil {
		h = jsapi.AppendHeader(h, hdrLabelTags, job.tags.String())
	}
	_, own, _ := bytes.Cut(jsapi.BeginHeader(nil, jobs.Readable(m)), []byte(crlf))
	return jsapi.EndHeader(append(h, own...))
}

// fittedHeader is letterHeader with the job's Detail truncated, so that the block has at most room bytes if possible.
func fittedHeader(job *Job, m *record.Message, room int) []byte {
	h := letterHeader(job, m)
	if over := len(h) - min(room, jsapi.MaxHeaderLen); over > 0 {
		job.Detail = jobs.CutText(job.Detail, len(job.Detail)-over)
		return letterHeader(job, m)
	}
	return h
}

// jobHeader returns the header block of the job that a dead letter becomes: without dead-letter headers and delay. A
// job that was still delayed forever when a dependency killed it keeps that delay, because it has not had its signal.
func jobHeader(letter []byte) []byte {
	h := jsapi.HeaderRemovePrefix(letter, jsapi.HdrDeadPrefix)
	for line := range strings.SplitSeq(string(h), crlf) {
		name, value, _ := strings.Cut(line, ":")
		delayedForever := strings.EqualFold(name, jsapi.HdrJobDelay) && strings.TrimSpace(value) == jsapi.DelayForever
		if delayedForever && headerText(letter, jsapi.HdrDeadReason) == jsapi.JobReasonDependency {
			break
		}
		if strings.EqualFold(name, jsapi.HdrJobDelay) || strings.EqualFold(name, jsapi.HdrJobDeliverAt) {
			return jsapi.HeaderRemove(h, name) // a job has at most one of them
		}
	}
	return h
}
