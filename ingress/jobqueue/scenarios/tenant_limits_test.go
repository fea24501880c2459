package scenarios_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const tenantIsFull = "has reached its limit of"

func (n *node) configureQueue(body m) (warnings []string) {
	n.T.Helper()
	return must[struct {
		jsapi.Response
		Warnings []string `json:"warnings"`
	}](n, "JOB.CONFIGURE.S", body).Warnings
}

func (n *node) setTenant(tenant string, patch m) {
	n.T.Helper()
	n.configureQueue(m{"tenants": m{tenant: patch}})
}

func (n *node) tenantInfo(tenant string) jsapi.TenantInfo {
	n.T.Helper()
	return must[jsapi.JobListResponse](n, "JOB.LIST.S", m{"view": "tenants", "tenant": tenant}).Tenants[0]
}

func (n *node) wantCounted(tenant string, want uint64) {
	n.T.Helper()
	if got := n.tenantInfo(tenant).Jobs; got == nil || *got != want {
		n.T.Fatalf("tenant %s has the info %+v, want %d jobs", tenant, n.tenantInfo(tenant), want)
	}
}

func (n *node) wantFull(tenant string) {
	n.T.Helper()
	n.WantError(n.Send("s.a", header(jsapi.HdrJobTenant, tenant), "x"), jsapi.CodeStreamStoreFailed, tenantIsFull)
}

func TestTenantSettingsAreMergedAndSurvive(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.declareService("gpu", "render")
		n.Replan(func() {
			n.Call("JOB.CONFIGURE.S", `{"tenants":{"acme":{"max_running":20,"rate":"5/s","burst":3,"weight":5,"max_jobs":9}}}`)
		})
		n.configureQueue(m{"service": "gpu", "tenants": m{"acme": m{"max_running": 2}}})
		n.configureQueue(m{"tenant_max_jobs": 7, "tenants": m{"acme": m{"burst": nil, "rate": "unlimited", "max_jobs": -1}}})
		n.Call("STREAM.PURGE.S", "")
		n.FailOver()
		want := jsapi.TenantInfo{TenantSettings: jsapi.TenantSettings{
			Tenant: "acme", TenantLimits: jsapi.TenantLimits{MaxRunning: 20, Rate: "unlimited"}, Weight: 5, MaxJobs: -1,
			Services: map[string]jsapi.TenantLimits{"gpu": {MaxRunning: 2}},
		}}
		page := must[jsapi.JobListResponse](n, "JOB.LIST.S", m{"view": "tenants"})
		if !reflect.DeepEqual(page.Tenants, []jsapi.TenantInfo{want}) || page.TenantDefaults.MaxJobs != 7 {
			t.Fatalf("the list is %+v with the defaults %+v", page.Tenants, page.TenantDefaults)
		}
		applied := n.Group.Applied()
		n.setTenant("acme", m{"weight": 5})
		if n.Group.Applied() != applied {
			t.Error("a change of nothing was written")
		}
		n.configureQueue(m{"tenant_max_jobs": nil, "tenants": m{"acme": nil}})
		if r := n.recount(); len(r.tenants)+len(r.problems) > 0 {
			t.Errorf("a reset has left %v: %v", r.tenants, r.problems)
		}
	})
}

func TestBadTenantSettingsChangeNothing(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.declareService("gpu", "render")
		n.publishFor("a")
		var many []string
		for i := range 257 {
			many = append(many, fmt.Sprintf(`"t%d":{"weight":2}`, i))
		}
		for tenants, text := range map[string]string{
			`"":{"paused":true}`:                    "use 1 to 255",
			`"` + strings.Repeat("x", 256) + `":{}`: "use 1 to 255",
			`"b ":{"paused":true}`:                  "outer spaces",
			`"b":{"weight":101}`:                    "invalid weight 101",
			`"b":{"max_running":"2"}`:               "invalid max_running",
			`"b":{"max_jobs":-2}`:                   "invalid max_jobs",
			`"b":{"burst":10001}`:                   "invalid burst",
			`"b":{"rate":"5"}`:                      "invalid rate",
			`"b":{"paused":1}`:                      "invalid paused",
			`"b":{"services":{"gpu":{}}}`:           "invalid services",
			`"b":{"concurrency":1}`:                 "unknown setting",
			strings.Join(many[1:], ","):             "at most 256",
		} {
			n.WantError(n.sendJobCall("CONFIGURE", `{"tenants":{"a":{"paused":true},`+tenants+`}}`), jsapi.CodeBadRequest, text)
		}
		n.WantError(n.sendJobCall("CONFIGURE", `{"service":"gpu","tenants":{"a":{"weight":2}}}`), jsapi.CodeBadRequest, "whole queue")
		n.WantError(n.sendJobCall("CONFIGURE", `{"service":"cpu","tenants":{"a":{"burst":2}}}`), jsapi.CodeConsumerNotFound, "no service")
		if tenants := n.recount().tenants; len(tenants) > 0 {
			t.Fatalf("rejected requests have stored %v", tenants)
		}
		if warnings := n.configureQueue(m{"tenants": m{"a": m{"burst": 5}}}); len(warnings) != 1 {
			t.Errorf("a burst without a rate got the warnings %q", warnings)
		}
		warnings := n.configureQueue(m{"consumer": m{jsapi.MetaTenantRate: "1/s"}, "tenants": m{"a": m{"burst": 6}}})
		if len(warnings) != 1 || !strings.Contains(warnings[0], `does not apply to the service "gpu"`) {
			t.Errorf("a burst under the default rate got the warnings %q", warnings)
		}
	})
}

func TestOwnLimitsReplaceTheDefaultsOfOneConsumer(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.declareService("gpu", "render")
		n.configureQueue(m{"consumer": m{jsapi.MetaTenantMaxRunning: "1"}, "tenants": m{"paid": m{"max_running": 2}}})
		n.publishFor("paid", "paid", "paid", "free", "free")
		for range 2 {
			n.PublishJob("s.render", jsapi.HdrJobTenant, "paid")
		}
		n.wantJobsOf("W", 1, 4, 2)
		n.wantJobsOf("gpu", 6)
		for seq, want := range map[uint64]string{3: "2", 5: "", 7: ""} {
			if info := n.wantHeld(seq, jsapi.JobReady, jsapi.HeldByTenantMaxRunning); info.TenantLimit != want {
				t.Errorf("job %d is held by the own limit %q, want %q", seq, info.TenantLimit, want)
			}
		}
		if info := n.tenantInfo("paid"); info.Running != 3 || info.Queued != 2 || info.Jobs != nil {
			t.Errorf("the info is %+v", info)
		}
		pull := n.Pull("gpu", `{"batch":1}`)
		n.configureQueue(m{"service": "gpu", "tenants": m{"paid": m{"max_running": -1}}})
		if got := n.Seqs(n.Deliveries(pull)); !slices.Equal(got, []uint64{7}) {
			t.Errorf("a waiting pull got %v after the change", got)
		}
		n.FailOver()
		n.wantJobsOf("W")
	})
}

func TestPausedTenantRaisesNoAlertAndOutlastsAResume(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.publishFor("acme")
		n.setTenant("acme", m{"paused": true})
		n.Burst(199, func(int) (string, string) { return "s.a", header(jsapi.HdrJobTenant, "acme") })
		pass(time.Hour)
		n.PublishJob("s.a", jsapi.HdrJobTenant, "other", jsapi.HdrJobDelay, "1h")
		n.publishFor("other")
		n.configureQueue(m{"paused": false})
		for range 2 {
			n.wantRunnable(1)
			if since := n.ConsumerInfo("W").ReadySince; time.Since(since) > time.Minute {
				t.Errorf("a job counts as ready since %v", since)
			}
			n.FailOver()
		}
		n.wantHeld(1, jsapi.JobReady, jsapi.HeldByTenantPaused)
		n.wantJobsOf("W", 202)
		pull := n.Pull("W", `{"batch":1}`)
		n.setTenant("acme", m{"paused": false})
		if got := n.Seqs(n.Deliveries(pull)); !slices.Equal(got, []uint64{1}) {
			t.Errorf("a waiting pull got %v after the resume", got)
		}
	})
}

func TestFullTenantRejectsOnlyNewWork(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const tenant = jsapi.HdrJobTenant
		n.publishFor("acme") // it is older than the limit
		n.configureQueue(m{"tenant_max_jobs": 2, "queue": m{"allow_atomic": true}})
		n.PublishJob("s.a", tenant, "acme", jsapi.HdrJobID, "once", jsapi.HdrJobDelay, "1h")
		n.WantError(n.Atomically([]string{tenant, "acme"}, []string{tenant, "acme"}), jsapi.CodeStreamStoreFailed, tenantIsFull)
		debounce := []string{tenant, "acme", jsapi.HdrJobUnique, "u", jsapi.HdrJobReplace, "true", jsapi.HdrJobDelay, "1h"}
		n.PublishJob("s.a", debounce...)
		n.FailOver()
		n.wantFull("acme")
		coalesced := n.Send("s.a", header("Holdfast-Jobs", "1", jsapi.HdrMsgID, "c"), ingresstest.Fields(ingresstest.Lines(tenant, "acme"), "x"))
		if reply := n.Reply(coalesced).Body; !strings.Contains(reply, `"reason":"tenant_full"`) {
			t.Errorf("a coalesced enqueue got %s", reply)
		}
		if n.PublishJob("s.a", debounce...).Duplicate || !n.PublishJob("s.a", tenant, "acme", jsapi.HdrJobID, "once").Duplicate {
			t.Error("a debounce or a duplicate has the wrong outcome")
		}
		parent := n.wantJobsOf("W", 1)[0]
		n.PublishJob("s.a", child(parent, "b", 0, tenant, "acme")...)
		n.wantCounted("acme", 3)
		n.publishFor("other", "other")
		for range 3 {
			n.PublishJob("s.a")
		}
		n.changeSchedule(everyMinute(m{"headers": m{tenant: "acme"}}))
		pass(61 * time.Second)
		if listed := must[jsapi.JobListResponse](n, "JOB.LIST.S", m{"state": "schedule"}).Jobs; !strings.Contains(listed[0].SkipReason, tenantIsFull) {
			t.Errorf("the schedule is %+v", listed[0])
		}
		n.jobCall("CANCEL", m{"seq": 1})
		n.wantCounted("acme", 3)
		n.jobCall("CANCEL", m{"seq": 2})
		n.wantCounted("acme", 2)
		n.setTenant("acme", m{"max_jobs": -1})
		n.publishFor("acme")
		n.setTenant("acme", nil)
		n.wantCounted("acme", 3)
		n.Call("STREAM.PURGE.S", "")
		n.wantCounted("acme", 0)
	})
}

func TestTenantListHasEveryTenantOnce(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.publishFor("running")
		n.Fetch(1)
		want := []string{"running"}
		for i := range 10 {
			configured, queued := fmt.Sprint("configured", i), fmt.Sprint("queued", i)
			n.setTenant(configured, m{"max_jobs": 5})
			n.publishFor(queued, []string{configured, queued}[i%2])
			want = append(want, configured, queued)
		}
		n.PublishJob("s.a")
		var got []string
		for from := uint64(1); from != 0; {
			page := must[jsapi.JobListResponse](n, "JOB.LIST.S", m{"view": "tenants", "limit": 4, "from": from})
			for _, info := range page.Tenants {
				got = append(got, info.Tenant)
			}
			from = page.Next
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("the pages have %q", got)
		}
	})
}

func TestRejectedFanOutStaysRejectedWhenSpaceIsFreed(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		member := func(batch, position string) []string {
			return []string{jsapi.HdrJobTenant, "acme", jsapi.HdrJobBatch, batch, jsapi.HdrJobPosition, position}
		}
		wantRejected := func(batch, position string) {
			t.Helper()
			n.WantError(n.Send("s.a", header(member(batch, position)...), "x"), jsapi.CodeStreamStoreFailed, tenantIsFull)
		}
		n.setTenant("acme", m{"max_jobs": 1})
		n.publishFor("acme")
		wantRejected("whole", "0")
		wantRejected("single", "0")
		for i := range 1500 { // more than a generation of the server's memory
			wantRejected(fmt.Sprint("other", i), "0")
		}
		n.setTenant("acme", m{"max_jobs": 2})
		wantRejected("whole", "1")
		wantRejected("whole", "2")
		wantRejected("single", "1")
		n.wantCounted("acme", 1)

		n.PublishJob("s.a", member("single", "1")...) // a job that is repeated alone gets a new decision
		n.setTenant("acme", m{"max_jobs": 3})
		for _, position := range []string{"0", "1", "2", "3"} {
			n.PublishJob("s.a", member("whole", position)...)
		}
		n.wantCounted("acme", 6)
	})
}

func TestRedriveOfAFullTenantContinuesWithTheNextLeader(t *testing.T) {
	t.Parallel()
	var cfg Config
	cfg.Plan.MaxBytes = 200 // the redrive then takes many steps
	withHistory(t, cfg, nil, func(t *testing.T, n *node) {
		n.publishFor(slices.Repeat([]string{"acme", "other"}, 10)...)
		for _, job := range n.Fetch(20) {
			n.confirm(job, "+TERM", "")
		}
		n.setTenant("acme", m{"max_jobs": 1})
		n.Term.Hold()
		n.Call("STREAM.REDRIVE.S", `{"tenant":"acme"}`)
		n.Term.Commit()
		if moved := n.recount().jobs; len(moved) == 0 || len(moved) == 10 {
			t.Fatalf("the first step has moved %d letters", len(moved))
		}
		n.FailOver()
		pass(time.Second)
		n.wantCounted("acme", 10)
		if other := n.tenantInfo("other"); other.Queued > 0 {
			t.Errorf("the other tenant has %d jobs", other.Queued)
		}
	})
}

func TestHandlersOfAFullTenantEnqueueUpToTenTimesItsLimit(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.setTenant("acme", m{"max_jobs": 3})
		fromHandler := []string{jsapi.HdrJobTenant, "acme", "X-Holdfast-From-Handler", "true"}
		for range 30 {
			n.PublishJob("s.a", fromHandler...)
		}
		n.wantFull("acme")
		n.WantError(n.Send("s.a", header(fromHandler...), "x"), jsapi.CodeStreamStoreFailed, tenantIsFull)
	})
}
