package publish

import (
	"cmp"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// hdrNoTenant states that a publisher has put no tenant into the subject.
const hdrNoTenant = "X-Holdfast-No-Tenant"

// checkAndRemoveNoTenant rejects a job with hdrNoTenant if the queue would mistake a token of its task name for a tenant.
// Otherwise it removes that header.
func (o *Op) checkAndRemoveNoTenant() *jsapi.Error {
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

// addsJobUnderLimit reports whether the message may raise a count that has a limit. A replacement does not, and a message
// that was planned before may have been acknowledged.
func (o *Op) addsJobUnderLimit() bool {
	t := o.target.jobs
	return t != nil && t.MayLimitTenants() && !o.wasPlanned && o.replacedSeq == 0 &&
		len(o.parsed.Schedule) == 0
}

// checkTenantLimit rejects a new job whose tenant is full, unless it continues work in progress.
// earlier counts the previous jobs of an atomic batch by tenant, and is nil outside of one.
func (o *Op) checkTenantLimit(earlier map[string]uint64) *jsapi.Error {
	if !o.addsJobUnderLimit() {
		return nil
	}
	t := o.target.jobs
	tenant := t.rules.TenantText(o.subject, o.header)
	isAtomic := earlier != nil
	err := t.AdmitTenant(tenant, earlier[tenant], o.limitMultiple())
	if !isAtomic {
		err = cmp.Or(err, t.rejectedFanOuts.take(tenant, o.header))
	}
	if err == nil || o.continuesWork() {
		if isAtomic {
			earlier[tenant]++
		}
		return nil
	}
	if !isAtomic {
		t.rejectedFanOuts.add(tenant, o.header, err)
	}
	return err
}

const (
	// hdrFromHandler marks a job that a running job of the same tenant enqueues.
	hdrFromHandler = "X-Holdfast-From-Handler"
	// handlerMultiple is how many times its limit a tenant may hold through such jobs.
	handlerMultiple = 10
)

// limitMultiple returns by what factor the job may exceed its tenant's limit. Without one, the running jobs of a full tenant
// could not enqueue, and so could never finish.
func (o *Op) limitMultiple() uint64 {
	if string(jobs.HeaderValue(o.header, hdrFromHandler)) == "true" {
		return handlerMultiple
	}
	return 1
}

// continuesWork reports whether a job is a child, whose parent could otherwise never finish, or the rest of a fan-out. If
// a fan-out failed halfway, each retry of its publisher would run the first half again.
func (o *Op) continuesWork() bool {
	batches, job := o.target.batchMembers(), record.Message{Subject: o.subject, Header: o.header}
	return isChild(o.header) || (batches != nil && batches.ContinuesBatch(job))
}

// idScope returns the tenant within which a message's ID must be unique, or the zero Name if that is the whole stream.
func (t *Target) idScope(subject string, header []byte) jobs.Name {
	if t.jobs == nil {
		return jobs.Name{}
	}
	return t.jobs.rules.Tenant(subject, header)
}
