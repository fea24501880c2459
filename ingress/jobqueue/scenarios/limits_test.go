package scenarios_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func (n *node) setLimit(name string, patch m) (warnings []string) {
	n.T.Helper()
	return n.configureQueue(m{"limits": m{name: patch}})
}

// publishToSites publishes one job of the task "a" for each site.
func (n *node) publishToSites(tenant string, sites ...string) {
	for _, site := range sites {
		n.PublishJob("s.a", jsapi.HdrJobTenant, tenant, jsapi.HdrJobLabels, fmt.Sprintf(`{"site":%q}`, site))
	}
}

func (n *node) listLimits(req m) jsapi.JobListResponse {
	n.T.Helper()
	req["view"] = "limits"
	return must[jsapi.JobListResponse](n, "JOB.LIST.S", req)
}

func (n *node) wantLimited(seq uint64, want jsapi.JobLimit) *jsapi.JobInfo {
	n.T.Helper()
	info := n.wantHeld(seq, jsapi.JobReady, jsapi.HeldByLimit)
	if info.Limit == nil || *info.Limit != want {
		n.T.Fatalf("job %d has the limit %+v, want %+v", seq, info.Limit, want)
	}
	return info
}

func TestALimitKeepsItsSlotsAndShowsItsWaitingJobs(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.publishToSites("acme", "x", "x")
		n.Replan(func() {
			n.Call("JOB.CONFIGURE.S", `{"limits":{"sites":{"tasks":["a"],"by":"site","max_running":1}}}`)
		})
		n.publishToSites("other", "x")
		n.publishToSites("acme", "y")
		n.PublishJob("s.b", jsapi.HdrJobLabels, `{"site":"x"}`)
		running := n.Fetch(9)
		if got := slices.Sorted(slices.Values(n.Seqs(running))); len(got) != 3 || !slices.Equal(got[1:], []uint64{4, 5}) {
			t.Fatalf("the jobs %v run", got)
		}
		n.FailOver()
		pass(time.Second)
		n.wantJobsOf("W")
		n.wantLimited(2, jsapi.JobLimit{Name: "sites", Value: "x", Bound: jsapi.BoundMaxRunning, Setting: "1"})
		n.wantRunnable(3)
		load := jsapi.LimitLoad{Running: 2, Waiting: 2}
		if info := n.ConsumerInfo("W"); !info.ReadySince.IsZero() || info.Holdfast.Ready != 2 || info.Limits["sites"] != load {
			t.Errorf("the consumer has the info %+v", info)
		}
		page := n.listLimits(m{"name": "sites"})
		slices.SortFunc(page.Values, func(a, b jsapi.LimitValueInfo) int { return strings.Compare(a.Value, b.Value) })
		want := []jsapi.LimitValueInfo{{Value: "x", Running: 1, Waiting: 2}, {Value: "y", Running: 1}}
		if !slices.Equal(page.Values, want) || page.Limits[0].LimitLoad != load {
			t.Errorf("the view has %+v and %+v", page.Limits, page.Values)
		}
		for _, req := range []m{{"state": "ready"}, {"view": "next"}, {"view": "pending"}} {
			if jobs := must[jsapi.JobListResponse](n, "JOB.LIST.S", req).Jobs; len(jobs) != 2 {
				t.Errorf("%v lists %d jobs", req, len(jobs))
			}
		}
		n.setLimit("sites", m{"values": m{"x": m{"max_running": 2}}})
		if got := n.Fetch(9); len(got) != 1 {
			t.Errorf("%d more jobs run under the value's own cap", len(got))
		}
		n.setLimit("sites", nil)
		if got := n.Fetch(9); len(got) != 1 {
			t.Errorf("%d more jobs run without the limit", len(got))
		}
	})
}

func TestATenantWhoseJobsAllWaitForALimitIsListedAndErased(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.setLimit("sites", m{"tasks": []string{"a"}, "by": "site", "paused": true})
		n.publishToSites("acme", "x", "x", "y")
		n.wantJobsOf("W")
		n.FailOver()
		if got := must[jsapi.JobListResponse](n, "JOB.LIST.S", m{"view": "tenants"}).Tenants; len(got) != 1 ||
			got[0].Tenant != "acme" || got[0].Queued != 3 {
			t.Fatalf("the tenants are %+v", got)
		}
		if n.ConsumerInfo("W").NoWorker() {
			t.Error("the consumer asks for a worker")
		}
		must[jsapi.Response](n, "JOB.BULK.S", m{"action": "cancel", "erase": true, "tenant": "acme", "seqs": []int{1, 2, 3}})
		if page := n.listLimits(m{"name": "sites"}); len(page.Values) > 0 || page.Limits[0].Waiting > 0 || n.tenantInfo("acme").Queued > 0 {
			t.Errorf("the erasure has left %+v", page)
		}
	})
}

func TestAReplyHoldsItsValueForAllTenants(t *testing.T) {
	t.Parallel()
	for name, lift := range map[string]m{
		"value": {"limits": m{"sites": m{"values": m{"x": m{"paused": false}}}}},
		"limit": {"limits": m{"sites": m{"paused": false}}},
		"queue": {"paused": false},
	} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			n.setLimit("sites", m{"tasks": []string{"a"}, "by": "site"})
			n.publishToSites("acme", "x")
			n.replyWith(n.Fetch(1)[0], "+ACK", "", hdrHold, "limit 1m")
			n.publishToSites("other", "x")
			n.publishToSites("acme", "y")
			n.FailOver()
			pass(time.Second)
			n.wantJobsOf("W", 3)
			info := n.wantLimited(2, jsapi.JobLimit{Name: "sites", Value: "x", Bound: jsapi.BoundHold})
			if value := n.listLimits(m{"name": "sites", "value": "x"}).Values[0]; info.HeldUntil.IsZero() || value.HeldUntil != info.HeldUntil {
				t.Errorf("the job is held until %v, and its value is %+v", info.HeldUntil, value)
			}
			pull := n.Pull("W", `{"batch":1}`)
			n.configureQueue(lift)
			pass(time.Second)
			if got := n.Seqs(n.Deliveries(pull)); !slices.Equal(got, []uint64{2}) {
				t.Errorf("after resuming the %s, got the jobs %v", name, got)
			}
		})
	}
}

func TestAHoldOfALimitHoldsTheTenantOfAnUnlimitedTask(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.publishFor("acme", "acme")
		n.replyWith(n.Fetch(1)[0], "+ACK", "", hdrHold, "limit 1m")
		n.wantHeld(2, jsapi.JobReady, jsapi.HeldByHold)
	})
}

func TestTheRateOfAValueWakesAWaitingPull(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.setLimit("llm", m{"tasks": []string{"a"}, "rate": "1/10s", "burst": 2})
		n.publishFor("a", "a", "a")
		n.wantJobsOf("W", 1, 2)
		n.FailOver()
		end := n.wantLimited(3, jsapi.JobLimit{Name: "llm", Bound: jsapi.BoundRate, Setting: "1/10s"}).HeldUntil
		pull := n.Pull("W", `{"batch":1}`)
		pass(time.Until(end) - 10*time.Millisecond)
		n.WantNoReply(pull, "before the next slot")
		pass(time.Second)
		if got := n.Seqs(n.Deliveries(pull)); !slices.Equal(got, []uint64{3}) {
			t.Errorf("got the jobs %v", got)
		}
	})
}

func TestAChangeOfALimitAppliesToRunningAndWaitingJobs(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a")
		n.wantJobsOf("W", 1)
		n.setLimit("llm", m{"tasks": []string{"a", "b"}, "max_running": 1})
		n.PublishJob("s.a")
		n.PublishJob("s.b")
		n.wantJobsOf("W")
		n.setLimit("llm", m{"tasks": []string{"a"}})
		pass(time.Second)
		n.wantJobsOf("W", 3)
	})
}

func TestServicesShareTheSlotsOfALimitAndCannotSplitIt(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const split = "must share one service"
		n.setLimit("llm", m{"tasks": []string{"a", "b"}, "max_running": 1})
		n.PublishJob("s.a")
		n.PublishJob("s.b")
		first := n.Fetch(9)[0]
		n.WantError(n.requestJob("DECLARE", m{"service": "gpu", "tasks": []string{"a"}}), jsapi.CodeBadRequest, split)
		n.declareService("gpu", "a", "b")
		pull := n.Pull("gpu", `{"batch":1}`)
		n.WantNoReply(pull, "while the default consumer has the slot")
		n.confirm(first, "+ACK", "")
		if got := n.Seqs(n.Deliveries(pull)); !slices.Equal(got, []uint64{2}) {
			t.Errorf("the service got the jobs %v", got)
		}
		n.WantError(n.requestJob("CONFIGURE", m{"service": "gpu", "release": []string{"a"}}), jsapi.CodeBadRequest, split)
		n.WantError(n.requestJob("CONFIGURE", m{"limits": m{"llm": m{"tasks": []string{"a", "c"}}}}), jsapi.CodeBadRequest, split)
	})
}

func TestAHandlerCannotWaitForAJobThatNeedsItsSlot(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.setLimit("sites", m{"tasks": []string{"a"}, "by": "site", "max_running": 1})
		n.publishToSites("acme", "x")
		n.wantJobsOf("W", 1)
		n.publishToSites("acme", "x", "y")
		for _, tc := range []struct{ caller, body, want string }{
			{"1", `{"seq":2,"wait":"30s"}`, `"reason":"same_limit"`},
			{"1", `{"seq":3}`, `"state":"ready"`},
			{"3", `{"seq":2}`, `"state":"ready"`},
			{"x", `{"seq":2}`, "invalid X-Holdfast-Caller"},
		} {
			request := n.Send(jsapi.DefaultPrefix+".JOB.INFO.S", header("X-Holdfast-Caller", tc.caller), tc.body)
			if reply := n.Reply(request).Body; !strings.Contains(reply, tc.want) {
				t.Errorf("job %s asked %s, and got %s", tc.caller, tc.body, reply)
			}
		}
	})
}

func TestLimitSettingsAreMergedAndSurvive(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		values := m{}
		for i := range 256 {
			values[fmt.Sprint("site-", i)] = m{"rate": "1/s"}
		}
		if warnings := n.setLimit("sites", m{"tasks": []string{"b", "a"}, "by": "site", "burst": 2, "values": values}); len(warnings) != 1 {
			t.Errorf("a burst without a rate got the warnings %q", warnings)
		}
		n.setLimit("sites", m{"burst": nil, "max_running": 3, "values": m{"site-0": nil, "": m{"paused": true}}})
		n.Call("STREAM.PURGE.S", "")
		n.FailOver()
		applied := n.Group.Applied()
		n.setLimit("sites", m{"tasks": []string{"a", "b"}, "max_running": 3, "values": m{"site-1": m{"rate": "1/s"}}})
		if n.Group.Applied() != applied {
			t.Error("a change of nothing was written")
		}
		want := jsapi.LimitInfo{Name: "sites", Tasks: []string{"a", "b"}, By: "site", MaxRunning: 3}
		if got := n.listLimits(m{}).Limits; !reflect.DeepEqual(got, []jsapi.LimitInfo{want}) {
			t.Errorf("the limits are %+v", got)
		}
		listed := map[string]jsapi.Allowance{}
		for from := uint64(1); from != 0; {
			page := n.listLimits(m{"name": "sites", "from": from})
			for _, v := range page.Values {
				listed[v.Value] = v.Allowance
			}
			from = page.Next
		}
		if len(listed) != 256 || !listed[""].Paused || listed["site-255"].Rate != "1/s" {
			t.Errorf("the pages have %d values", len(listed))
		}
		n.setLimit("sites", m{"by": "host"})
		n.setLimit("sites", m{"by": "site"})
		if got := n.listLimits(m{"name": "sites"}).Values; len(got) > 0 {
			t.Errorf("another label has kept %d values", len(got))
		}
	})
}

func TestBadLimitsAreRejected(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		numbered := func(count int) (names []string, patches m) {
			patches = m{}
			for i := range count {
				names = append(names, fmt.Sprintf("%0100d", i))
				patches[fmt.Sprint("n", i)] = m{"tasks": []string{fmt.Sprint("t", i)}}
			}
			return names, patches
		}
		tasks, _ := numbered(101)
		_, tooMany := numbered(257)
		n.setLimit("sites", m{"tasks": tasks[:100], "by": "site"})
		for problem, limits := range map[string]m{
			"invalid limit":         {"a b": m{}},
			"no such limit":         {"typo": m{"paused": true}},
			"1 to 100 names":        {"sites": m{"tasks": tasks}},
			"use up to 100 bytes":   {"sites": m{"tasks": []string{tasks[0] + "x"}}},
			"wildcards":             {"sites": m{"tasks": []string{"a.>"}}},
			"may have only one":     {"other": m{"tasks": tasks[:1]}},
			"label name":            {"sites": m{"by": "a b"}},
			"invalid max_running":   {"sites": m{"max_running": 1_000_001}},
			"invalid rate":          {"sites": m{"rate": "fast"}},
			"unknown setting":       {"sites": m{"weight": 2}},
			"control character":     {"sites": m{"values": m{"a\nb": m{}}}},
			"more than 256 values":  {"sites": m{"values": tooMany}},
			"the limit has no valu": {"sites": m{"by": nil, "values": m{"x": m{}}}},
		} {
			n.WantError(n.requestJob("CONFIGURE", m{"limits": limits}), jsapi.CodeBadRequest, problem)
		}
		_, full := numbered(31)
		n.configureQueue(m{"limits": full})
		n.WantError(n.requestJob("CONFIGURE", m{"limits": m{"more": m{"tasks": []string{"z"}}}}), jsapi.CodeStreamStoreFailed, "32 limits")
		n.WantError(n.requestJob("CONFIGURE", m{"limits": full, "service": "W"}), jsapi.CodeBadRequest, "whole queue")
		n.WantError(n.requestJob("LIST", m{"view": "limits", "name": "typo"}), jsapi.CodeNoMessageFound, "no limit")
		n.WantError(n.requestJob("LIST", m{"name": "sites"}), jsapi.CodeBadRequest, "need the view")
	})
}

func (n *node) requestJob(verb string, req m) (inbox string) {
	n.T.Helper()
	body, err := json.Marshal(req)
	if err != nil {
		n.T.Fatal(err)
	}
	return n.sendJobCall(verb, string(body))
}
