package publish

import (
	"cmp"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/schedule"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// findSchedule returns the subject that stores the schedule of a request, or would store it.
//
// Each tenant has its own names. The first schedule of a name takes the subject of that name alone, and only those of
// further tenants add the tenant. A schedule that 0.8.0 has stored therefore keeps its subject, and with it its next firing.
func (t *Target) findSchedule(s *plan.Stream, req *jsapi.ScheduleRequest) (subject string, err *jsapi.Error) {
	first := schedule.SubjectOf(req.Name)
	tenant := req.Tenant
	if cmp.Or(req.Action, jsapi.SchedulePut) == jsapi.SchedulePut {
		tenant = new(t.jobs.rules.TenantText(req.Subject, schedule.Header(req)))
	}
	if tenant == nil {
		return t.findOnlySchedule(s, req.Name)
	}
	further := schedule.SubjectFor(req.Name, *tenant)
	holder := lastMessage(s, first)
	if s.SubjectStat(further).Count > 0 || (holder != nil && t.tenantOfSchedule(holder) != *tenant) {
		return further, nil
	}
	return first, nil
}

func (t *Target) tenantOfSchedule(m *record.Message) string {
	return t.jobs.rules.TenantText(string(parseHeaders(m.Header).ScheduleTarget), m.Header)
}

// findOnlySchedule is findSchedule for a request without a tenant. It rejects a name that several tenants have.
func (t *Target) findOnlySchedule(s *plan.Stream, name string) (subject string, err *jsapi.Error) {
	subject = schedule.SubjectOf(name)
	found := s.SubjectStat(subject).Count
	s.SubjectRows(subject+".", func(further string, _ record.SubjectStat) bool {
		subject = further
		found++
		return found < 2
	})
	if found > 1 {
		return "", jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
			"several tenants of queue %s have a schedule %.64q: name the tenant, or an empty one for the schedule without",
			t.Config.Name, name))
	}
	return subject, nil
}
