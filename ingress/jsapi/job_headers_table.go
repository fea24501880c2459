package jsapi

import "strings"

// The publish headers of a job. Their names match in any case.
const (
	// HdrJobDelay is a duration or DelayForever, and HdrJobDeliverAt a time. The job does not run earlier.
	HdrJobDelay     = "Holdfast-Delay"
	HdrJobDeliverAt = "Holdfast-Deliver-At"
	// HdrJobPriority is from 0 to MaxJobPriority, which runs first.
	HdrJobPriority = "Holdfast-Priority"
	// HdrJobKey makes the jobs of a tenant that share it run one at a time, in order.
	HdrJobKey = "Holdfast-Key"
	// HdrJobUnique makes a publish a duplicate while a job with the same subject, tenant and name is stored.
	HdrJobUnique = "Holdfast-Unique"
	// HdrJobTenant names the tenant, unless the queue takes it from the subject.
	HdrJobTenant = "Holdfast-Tenant"
	// HdrJobLabels has the job's Labels.
	HdrJobLabels = "Holdfast-Labels"
	// HdrJobID names a job within its tenant. It needs history.
	HdrJobID = "Holdfast-Id"
	// HdrJobMaxAttempts replaces the consumer's max_deliver.
	HdrJobMaxAttempts = "Holdfast-Max-Attempts"
	// HdrJobTimeout bounds each attempt, despite extensions.
	HdrJobTimeout = "Holdfast-Timeout"
	// HdrJobBackoff replaces the consumer's MetaRetryBase and, after a comma, its MetaRetryMax.
	HdrJobBackoff = "Holdfast-Backoff"
	// HdrJobBatch lists the batches that the job joins, separated by commas. A batch is a named count of unfinished jobs in
	// one queue and tenant. It needs history.
	HdrJobBatch = "Holdfast-Batch"
	// HdrJobAfter lists the batches whose members must end before the job runs, and closes them. It needs history.
	HdrJobAfter = "Holdfast-After"
	// HdrJobOnFailure is OnFailureDie or OnFailureRun. It needs HdrJobAfter.
	HdrJobOnFailure = "Holdfast-On-Failure"
	// HdrJobReplace with the value "true" makes the job replace the holder of its HdrJobUnique name.
	HdrJobReplace = "Holdfast-Replace"
	// HdrJobMaxDelay is how long after its first publish a chain of replacements runs at the latest. It needs HdrJobReplace.
	HdrJobMaxDelay = "Holdfast-Max-Delay"
	// HdrJobReuseID with the value "true" lets HdrJobID be that of a dead or cancelled job.
	HdrJobReuseID = "Holdfast-Reuse-Id"
	// HdrJobParent is the ack subject of the running job that publishes this one. It needs history.
	HdrJobParent = "Holdfast-Parent"
	// HdrJobPosition is the job's place in the first batch of HdrJobBatch, which keeps its outcome for JOB.RESULTS.
	HdrJobPosition = "Holdfast-Position"
	// HdrJobEmpty lists the batches of HdrJobAfter that have no members.
	HdrJobEmpty = "Holdfast-Empty"
	// HdrJobMessage is a message for the job that has the HdrJobUnique name, which is stored first if there is none.
	HdrJobMessage = "Holdfast-Message"
	// MessageInBase64 precedes the value of such a message if that is in base64.
	MessageInBase64 = "base64:"
)

const (
	acceptsName    = "a name of 1 to 255 bytes"
	acceptsBatches = "batch names of 1 to 255 bytes, separated by commas and without spaces"
)

var jobHeaders = []struct{ name, accepts string }{
	{HdrJobDelay, "a duration from 0s to 8784h"},
	{HdrJobDeliverAt, "an RFC 3339 time at most 366 days ahead"},
	{HdrJobPriority, "a number from 0 to 9"},
	{HdrJobKey, acceptsName},
	{HdrJobUnique, acceptsName},
	{HdrJobTenant, acceptsName},
	{HdrJobLabels, "a JSON object of up to 4 strings"},
	{HdrJobID, acceptsName},
	{HdrJobMaxAttempts, "a number from 1 to 10000"},
	{HdrJobTimeout, "a duration from 1s to 8784h"},
	{HdrJobBackoff, "a duration from 0s to 8784h, optionally with a comma and a longest wait that is not shorter"},
	{HdrJobBatch, acceptsBatches},
	{HdrJobAfter, acceptsBatches},
	{HdrJobOnFailure, OnFailureDie + " or " + OnFailureRun},
	{HdrJobReplace, "true"},
	{HdrJobMaxDelay, "a duration from 0s to 8784h"},
	{HdrJobReuseID, "true"},
	{HdrJobMessage, "a topic, a space, and up to 1 MiB of JSON, or else base64: and the encoded JSON"},
	{HdrJobParent, "the ack subject of a running job"},
	{HdrJobPosition, "a number from 0 to 999999"},
	{HdrJobEmpty, "batch names that are also in " + HdrJobAfter},
}

// JobHeaders returns the names of the publish headers that only a job queue acts on.
func JobHeaders() (names []string) {
	for _, h := range jobHeaders {
		names = append(names, h.name)
	}
	return names
}

// JobHeaderAccepts describes the valid values of one of the JobHeaders, for an error text. It returns "" for any other name.
func JobHeaderAccepts(name string) string {
	for _, h := range jobHeaders {
		if strings.EqualFold(h.name, name) {
			return h.accepts
		}
	}
	return ""
}
