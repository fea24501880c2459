package upgrade

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A tenantSet describes a job queue with a tenant that is at its own limits, a paused one and an erased one. It also has a
// large result, and workflows that have died of a step, before and after a redrive with retry_failed.
type tenantSet struct {
	Name string // in lower case, like the subjects of tasks
}

// largeResult is longer than a queue allows without large_results.
func largeResult() string { return strings.Repeat("größe ", 8200) }

// failedEntries is the journal of a workflow that has continued after the failure of a step, and has then died of it.
var failedEntries = []string{
	`{"kind":"step","name":"hotel","state":"failed"}`, `{"kind":"acted","names":["hotel"]}`,
	`{"kind":"step","name":"refund","state":"done"}`, `{"kind":"escaped","names":["hotel"]}`,
}

// writeTenants creates a tenant set.
func writeTenants(t *testing.T, js jetstream.JetStream, name string) tenantSet {
	q := queue{t, js, name}
	q.createWithHistory()
	q.call("JOB.DECLARE."+name, `{"service":"billing","tasks":["bill"]}`)
	q.call("JOB.CONFIGURE."+name, `{"service":"billing","tenants":{"acme":{"max_running":4}}}`)
	q.call("JOB.CONFIGURE."+name, `{"queue":{"holdfast.large_results":"true"},"tenant_max_jobs":5,"tenants":{
		"acme":{"max_running":1,"rate":"500/1s","burst":7,"weight":3,"max_jobs":2},"late":{"paused":true},"former":{"weight":2}}}`)

	q.add("report")
	q.reply(q.take("report", 1), "+ACK "+largeResult())
	for i, id := range []string{"retried", "dead"} {
		q.add(id)
		q.ask(q.takeWorkflow(id).Reply, `+JOURNAL {"at":0,"count":4}`+"\n"+strings.Join(failedEntries, "\n")+"\n+TERM no rooms")
		q.letter(uint64(i + 1))
	}
	q.ask(q.retryFailed("retried"), waitForApproval)
	q.writeErasedTenant()

	q.add("second")
	q.publish("paused", "Holdfast-Tenant", "late", "Holdfast-Priority", "9")
	return tenantSet{name}
}

// erasedJobs are the IDs of the erased tenant's jobs, which name the states that they were in.
var erasedJobs = []string{"done", "dead", "suspended"}

func (q queue) writeErasedTenant() {
	for i, reply := range []string{"+ACK", "+TERM", waitForApproval} {
		id := erasedJobs[i]
		q.publish(id, "Holdfast-Id", id, "Holdfast-Tenant", "former")
		q.ask(q.beginWorkflow(id, ""), reply)
	}
	q.letter(3)
	for _, id := range erasedJobs {
		q.call("JOB.ERASE."+q.name, fmt.Sprintf(`{"tenant":"former","id":%q}`, id))
	}
	q.call("JOB.CONFIGURE."+q.name, `{"tenants":{"former":null}}`)
}

// check expects the settings and counts to apply, the erased jobs to stay unknown, and the others to continue.
func (s *tenantSet) check(t *testing.T, js jetstream.JetStream) {
	q := queue{t, js, s.Name}
	q.checkTenants()
	q.wantError(&nats.Msg{Subject: q.name + ".jobs", Header: nats.Header{"Holdfast-Tenant": {tenant}}}, 10077)
	for _, id := range erasedJobs {
		q.wantError(&nats.Msg{Subject: "$JS.API.JOB.INFO." + q.name, Data: fmt.Appendf(nil, `{"tenant":"former","id":%q}`, id)}, 10037)
	}

	q.reply(q.take("second", 1), "+ACK "+largeResult()) // the paused job has a higher priority
	for _, id := range []string{"report", "second"} {
		q.awaitJob(id, &jobFacts{State: "done", Attempts: 1, Result: largeResult()})
	}
	q.call("JOB.CONFIGURE."+q.name, `{"tenants":{"late":{"paused":false}}}`)
	q.reply(q.take("paused", 1), "+ACK")

	q.signal("retried", "approval")
	q.reply(q.takeRetried("retried"), "+ACK")
	q.reply(q.retryFailed("dead"), "+ACK")
	q.awaitCounts(jobCounts{})
}

func (q queue) checkTenants() {
	var list jsapi.JobListResponse
	request(q.t, q.js, "$JS.API.JOB.LIST."+q.name, []byte(`{"view":"tenants"}`), &list)
	got := map[string]jsapi.TenantInfo{}
	for _, info := range list.Tenants {
		got[info.Tenant] = info
	}
	want := map[string]jsapi.TenantInfo{
		tenant: {Queued: 2, Jobs: new(uint64(2)), TenantSettings: jsapi.TenantSettings{
			Tenant: tenant, Weight: 3, MaxJobs: 2, TenantLimits: jsapi.TenantLimits{MaxRunning: 1, Rate: "500/1s", Burst: 7},
			Services: map[string]jsapi.TenantLimits{"billing": {MaxRunning: 4}},
		}},
		"late": {Queued: 1, Jobs: new(uint64(1)), TenantSettings: jsapi.TenantSettings{Tenant: "late", Paused: true}},
	}
	if diff := cmp.Diff(want, got); diff != "" || list.TenantDefaults.MaxJobs != 5 {
		q.t.Errorf("the tenants of %s have the defaults %+v, and differ (-want +got):\n%s", q.name, list.TenantDefaults, diff)
	}
}

// retryFailed redrives the tenant's oldest dead letter, which must be this job, and returns its ack subject.
func (q queue) retryFailed(id string) string {
	q.t.Helper()
	q.call("STREAM.REDRIVE."+q.name, fmt.Sprintf(`{"tenant":%q,"limit":1,"retry_failed":true}`, tenant))
	return q.takeRetried(id)
}

// takeRetried expects the next job to be this one, with the entries of a redrive with retry_failed.
func (q queue) takeRetried(id string) string {
	q.t.Helper()
	lease := q.takeWorkflow(id).Reply
	q.wantEntries("the retried job "+id, q.readJournal(lease, ""),
		append(failedEntries, `{"kind":"redrive"}`, `{"kind":"retry","name":"hotel"}`, `{"kind":"forget","name":"hotel"}`))
	return lease
}

// wantError sends a request, and expects this error code in its reply. The code 0 stands for a success.
func (q queue) wantError(m *nats.Msg, want int) {
	q.t.Helper()
	reply, err := q.js.Conn().RequestMsgWithContext(bounded(q.t), m)
	must(q.t, err)
	var got struct {
		Error struct {
			Code int `json:"err_code"`
		}
	}
	if must(q.t, json.Unmarshal(reply.Data, &got)); got.Error.Code != want {
		q.t.Errorf("%s with %v and %s: %s, want the error code %d", m.Subject, m.Header, m.Data, reply.Data, want)
	}
}
