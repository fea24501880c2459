package jobqueue

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// publishHook implements publish.JobQueue.
type publishHook struct {
	replacer
	members
}

func (h *publishHook) CheckSameTask(seq uint64, id jobs.Name, subject string) *jsapi.Error {
	const remedy = "give the jobs of task %.64q their own IDs, such as with a prefix"
	taskOf := h.queue.stats.table.Name
	var holder string
	if m := h.queue.plannedMessage(seq); m != nil {
		holder = m.Subject
	} else if info := h.queue.history.Record(seq); info != nil {
		holder = info.Subject
	} else if !h.queue.rules.KeyFromSubject && h.queue.history.IsRetainedForOther(id, subject) {
		return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
			"the ID belongs to job %d of another task, which has ended: "+remedy, seq, taskOf(subject)))
	}
	// Both jobs have one tenant, so only a key can make their subjects differ. The names of long tasks are truncated.
	differsInKey := h.queue.stream.Config().JobQueue().KeyFromSubject && taskOf(holder) == taskOf(subject)
	if holder == "" || holder == subject || differsInKey {
		return nil
	}
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
		"the ID belongs to job %d of another task, %.64q: "+remedy, seq, taskOf(holder), taskOf(subject)))
}

func (h *publishHook) SeqOfID(id jobs.Name) uint64 { return h.queue.history.SeqOfID(id) }

func (h *publishHook) MayLimitTenants() bool { return h.queue.tenants.MayLimit() }

func (h *publishHook) AdmitTenant(tenant string, others, multiple uint64) *jsapi.Error {
	return h.queue.tenants.Admit(tenant, others, multiple)
}

func (h *publishHook) CountRejected(count int, subject string, err *jsapi.Error) {
	h.queue.CountRejected(count, subject, err)
}
