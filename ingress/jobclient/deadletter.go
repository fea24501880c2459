package jobclient

import (
	"cmp"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Headers iterates over the names and values of a message's headers.
func Headers(m *jsapi.StoredMsg) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for _, field := range strings.Split(string(m.Header), "\r\n")[1:] {
			if name, value, ok := strings.Cut(field, ":"); ok && !yield(name, strings.TrimSpace(value)) {
				return
			}
		}
	}
}

// DecodeDeadLetter returns the job in a dead letter. Header names match in any case. queue is nil if it was deleted; tenant
// and key then come from headers only.
func DecodeDeadLetter(queue *jsapi.StreamConfig, letter *jsapi.StoredMsg) *jsapi.JobInfo {
	headers := make(map[string]string)
	for name, value := range Headers(letter) {
		name = strings.ToLower(name)
		headers[name] = cmp.Or(headers[name], value)
	}
	header := func(name string) string { return headers[strings.ToLower(name)] }
	job := &jsapi.JobInfo{
		ID:    cmp.Or(header(jsapi.HdrJobID), header("X-Holdfast-Alias")),
		MsgID: header(jsapi.HdrMsgID), Subject: letter.Subject,
		Tenant: header(jsapi.HdrJobTenant), Key: header(jsapi.HdrJobKey), Priority: jsapi.DefaultJobPriority,
		State: jsapi.JobDead, Consumer: header(jsapi.HdrDeadConsumer), Ended: letter.Time,
		Reason: header(jsapi.HdrDeadReason), DeadSeq: letter.Sequence, TraceParent: header(jsapi.HdrTraceParent),
		Labels: jsapi.LabelsOf([]byte(header(jsapi.HdrJobLabels))),
		Data:   letter.Data[:min(len(letter.Data), jsapi.MaxJobData)], Size: PayloadSize(letter),
	}
	job.Errors = []jsapi.JobError{{Time: letter.Time, Reason: job.Reason, Text: header(jsapi.HdrDeadDetail)}}
	// The server wrote these five headers.
	job.Version, _ = strconv.Atoi(header(jsapi.HdrDeadPrefix + "Version"))
	job.FailureSeq, _ = strconv.ParseUint(header(jsapi.HdrDeadPrefix+"Failure"), 10, 64)
	job.Seq, _ = strconv.ParseUint(header(jsapi.HdrDeadSequence), 10, 64)
	job.Attempts, _ = strconv.ParseUint(header(jsapi.HdrDeadDeliveries), 10, 64)
	job.Published, _ = time.Parse(time.RFC3339Nano, header(jsapi.HdrDeadPublished))
	if priority, err := strconv.Atoi(header(jsapi.HdrJobPriority)); err == nil {
		job.Priority = priority
	}
	if queue == nil {
		return job
	}
	tenant, key := queue.JobQueue().FromSubject(letter.Subject)
	job.Tenant, job.Key = cmp.Or(tenant, job.Tenant), cmp.Or(key, job.Key)
	return job
}
