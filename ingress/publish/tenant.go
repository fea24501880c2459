package publish

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/internal/feature"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// hdrNoTenant states that a publisher has put no tenant into the subject. It lacks the prefix of the other job headers,
// because release 0.4.0 would then reject it.
const hdrNoTenant = "X-Holdfast-No-Tenant"

// checkNoTenant rejects a job with hdrNoTenant if the queue would mistake a token of its task name for a tenant. Otherwise
// it removes that header.
func (o *Op) checkNoTenant() *jsapi.Error {
	if _, ok := jsapi.HeaderGet(o.header, hdrNoTenant); !ok {
		return nil
	}
	if err := o.target.checkTenantOptional(); err != nil {
		return err
	}
	o.header = jsapi.HeaderRemove(o.header, hdrNoTenant)
	return nil
}

// checkTenantOptional returns an error if a job queue needs a tenant in every subject.
func (t *Target) checkTenantOptional() *jsapi.Error {
	if t.jobs.rules.TenantToken == 0 || t.transform != nil { // a transform may add the tenant
		return nil
	}
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
		"queue %s takes the tenant from token %d of the subject, so each job needs a tenant: "+
			"enqueue it with one, and give the client this tenant token", t.Config.Name, t.jobs.rules.TenantToken))
}

// idScope returns the tenant within which a message's ID must be unique, or the zero Name if that is the whole stream.
func (t *Target) idScope(subject string, header []byte) jobs.Name {
	if t.jobs == nil {
		return jobs.Name{}
	}
	tenant := t.jobs.rules.Tenant(subject, header)
	if tenant != (jobs.Name{}) && t.Require != nil && t.Require(feature.TenantIDs, "") != nil {
		return jobs.Name{}
	}
	return tenant
}

// dedupKey returns the key under which the message's ID is stored, which includes its tenant.
func (o *Op) dedupKey() string {
	return DedupKey(o.target.idScope(o.subject, o.header).MsgID(o.parsed.MsgID))
}

// findID returns the sequence and time of the earlier message with this message's ID. It also looks for the ID without the
// tenant, because the first attempt may have been stored below feature.TenantIDs.
func (o *Op) findID(s *plan.Stream) (seq uint64, at int64, ok bool) {
	tenant := o.target.idScope(o.subject, o.header)
	seq, at, ok = s.Dedup(DedupKey(tenant.MsgID(o.parsed.MsgID)))
	if ok || tenant == (jobs.Name{}) {
		return seq, at, ok
	}
	seq, at, ok = s.Dedup(DedupKey(o.parsed.MsgID))
	if !ok {
		return 0, 0, false
	}
	queue := o.target.jobs
	if queue.earlier != nil {
		if owner, known := queue.earlier.TenantOf(seq); known {
			return seq, at, owner == tenant
		}
	}
	return seq, at, queue.rules.TenantToken > 0 // otherwise the row may be that of a recent job without a tenant
}
