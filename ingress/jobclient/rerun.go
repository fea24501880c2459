package jobclient

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Rerun is the publish that runs a finished job again, as a new job.
type Rerun struct {
	Subject string
	Headers map[string]string
	Payload []byte
}

// NewRerun returns the publish that repeats a job, or an error that says why its record does not allow that. job is a
// reply of JOB.INFO.
//
// The new job has the subject, payload, tenant, key, labels, priority, attempts, timeout and backoff of the old one, and is
// due at once. It has no ID, because that still names the record; no batch or parent, because those have counted the
// outcome; and
// no checkpoint. A dead job whose letter still exists should be redriven instead.
func NewRerun(queue *jsapi.StreamConfig, job *jsapi.JobInfo) (*Rerun, error) {
	switch {
	case job.Ended.IsZero():
		return nil, fmt.Errorf("job %d is still in the queue, as %s; only a job that has ended can run again",
			job.Seq, job.State)
	case len(job.Data) < job.Size:
		return nil, fmt.Errorf("the record of job %d has only the first %d of its payload's %d bytes; "+
			"enqueue the job again with the whole payload", job.Seq, len(job.Data), job.Size)
	case job.CustomHeaders:
		return nil, fmt.Errorf("job %d had custom headers, which its record does not keep; "+
			`enqueue the job again with them, such as with "holdfast job add --header"`, job.Seq)
	case job.KeptFor != 0:
		return nil, fmt.Errorf("a redrive of job %d would continue job %d, so its work could run twice; "+
			"redrive job %[1]d, or cancel job %[2]d first", job.KeptFor, job.Seq)
	case !slices.ContainsFunc(queue.Subjects, func(filter string) bool { return jsapi.SubjectMatches(filter, job.Subject) }):
		return nil, fmt.Errorf("%s does not take the subject %.300q of job %d; enqueue the job again with another subject",
			queue.Name, job.Subject, job.Seq)
	case queue.SubjectTransform != nil:
		return nil, fmt.Errorf("%s transforms subjects, and the record of job %d lacks the original one; "+
			"enqueue the job again with that subject", queue.Name, job.Seq)
	}
	// In lower case, a stored duration has the same meaning and is not ambiguous.
	headers := map[string]string{
		jsapi.HdrJobTimeout: strings.ToLower(job.Timeout), jsapi.HdrJobBackoff: strings.ToLower(job.Backoff),
		jsapi.HdrJobLabels: string(job.Labels),
	}
	tenant, key := queue.JobQueue().FromSubject(job.Subject)
	if tenant == "" {
		headers[jsapi.HdrJobTenant] = job.Tenant
	}
	if key == "" {
		headers[jsapi.HdrJobKey] = job.Key
	}
	if job.Priority != jsapi.DefaultJobPriority {
		headers[jsapi.HdrJobPriority] = strconv.Itoa(job.Priority)
	}
	if job.MaxAttempts > 0 && job.MaxAttempts <= jsapi.MaxJobAttempts { // a higher limit is the consumer's
		headers[jsapi.HdrJobMaxAttempts] = strconv.Itoa(job.MaxAttempts)
	}
	maps.DeleteFunc(headers, func(_, value string) bool { return value == "" })
	return &Rerun{Subject: job.Subject, Headers: headers, Payload: job.Data}, nil
}
