package publish

import (
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// hdrFollowUp marks a job that continues a running one, from a framework that cannot name its parent's lease.
	hdrFollowUp = "X-Holdfast-Follow-Up"
	// celeryResults is the subject prefix of Celery's result backend, in every release of the library.
	celeryResults = "_CELERY_RESULTS."
)

// chargeQuota charges the message to the quotas. A message that a stored job needs in order to finish (a dead letter, a
// child or a result) may exceed a full quota by a margin.
func (o *Op) chargeQuota(streamBytes, size uint64) *jsapi.Error {
	meter, cfg := &o.target.Quota, o.target.Config
	switch {
	case o.moved:
		return meter.AdmitFollowUp(cfg, streamBytes, size)
	case o.target.jobs != nil && isChild(o.header):
		return meter.AdmitChild(cfg, streamBytes, size)
	case strings.HasPrefix(o.subject, celeryResults):
		return meter.AdmitResult(cfg, streamBytes, size)
	}
	err := meter.Admit(cfg, streamBytes, size)
	if err != nil && o.target.batchMembers() != nil {
		return jsapi.WithText(err.ErrCode, err.Description+"; drain queues, or raise the quota")
	}
	return err
}

func isChild(header []byte) bool {
	return len(jobs.HeaderValue(header, jsapi.HdrJobParent)) > 0 || string(jobs.HeaderValue(header, hdrFollowUp)) == "true"
}
