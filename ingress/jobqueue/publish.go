package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// publishHook implements publish.JobQueue.
type publishHook struct {
	replacer
	members
}

func (h *publishHook) SeqOfID(id jobs.Name) uint64 { return h.queue.history.SeqOfID(id) }

func (h *publishHook) MayLimitTenants() bool { return h.queue.tenants.MayLimit() }

func (h *publishHook) AdmitTenant(tenant string, others uint64) *jsapi.Error {
	return h.queue.tenants.Admit(tenant, others)
}

func (h *publishHook) CountRejected(count int, subject string, err *jsapi.Error) {
	h.queue.CountRejected(count, subject, err)
}
