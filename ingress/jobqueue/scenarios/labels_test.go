package scenarios_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	hdrLabels = jsapi.HdrJobLabels
	order17   = `{"order":"17"}`
)

// wantLabelRows checks the number of label rows in the queue, its dead letters and its history.
func (n *node) wantLabelRows(want ...int) {
	n.T.Helper()
	got := make([]int, 3)
	for i, stream := range []string{"S", "D", "H"} {
		entry, _ := n.Directory().Row("A", stream)
		from, to := []byte{0, 0, 0, 0, rowkind.Label}, []byte{0, 0, 0, 0, rowkind.Label + 1}
		if _, err := n.Group.Store.JobRows(entry.ID, from, to, math.MaxInt32, func(_, _ []byte) bool {
			got[i]++
			return true
		}); err != nil {
			n.T.Fatal(err)
		}
	}
	if !slices.Equal(got, want) {
		n.T.Fatalf("the queue, the dead letters and the history have %v label rows, want %v", got, want)
	}
}

// wantLabelled checks the jobs of all pages of a list with labels and further conditions.
func (n *node) wantLabelled(labels string, conditions m, want ...uint64) {
	n.T.Helper()
	req := m{"labels": json.RawMessage(labels), "limit": 2}
	maps.Copy(req, conditions)
	var got []uint64
	for next := uint64(1); next != 0; {
		req["from"] = next
		page := must[jsapi.JobListResponse](n, "JOB.LIST.S", req)
		for i := range page.Jobs {
			got = append(got, page.Jobs[i].Seq)
		}
		next = page.Next
	}
	if !slices.Equal(got, want) {
		n.T.Fatalf("%s and %v list %v, want %v", labels, conditions, got, want)
	}
}

func (n *node) wantLabels(job sent, want string) {
	n.T.Helper()
	if got := jobs.LabelsIn([]byte(job.Header)); string(got) != want {
		n.T.Fatalf("the delivery has the labels %s, want %s", got, want)
	}
}

func TestInvalidLabelsGetAClearError(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		name, value := strings.Repeat("n", jsapi.MaxLabelName), strings.Repeat("v", jsapi.MaxLabelValue)
		n.PublishJob("s.a", hdrLabels, `{"`+name+`":"`+value+`","a-b":"ü","c.d":"<&>","E_9":"\"\\"}`)
		for labels, problem := range map[string]string{
			`{"a":"1","b":"1","c":"1","d":"1","e":"1"}`: "there are 5 labels: use at most 4",
			`{"` + name + `n":"1"}`:                     "use 1 to 32 ASCII letters",
			`{"a b":"1"}`:                               "use 1 to 32 ASCII letters",
			`{"ü":"1"}`:                                 "use 1 to 32 ASCII letters",
			`{"a":"` + value + `v"}`:                    "has 256 bytes: use 1 to 255",
			`{"a":""}`:                                  "has 0 bytes",
			`{"a":"x\r\nHoldfast-Tenant: other"}`:       "has a control character",
			`{"a":"\u009b"}`:                            "has a control character",
			`{"a":"1","a":"2"}`:                         "is repeated",
			`{"a":17}`:                                  "is not a JSON object of strings",
			`{"a":"\ud800"}`:                            "is not a JSON object of strings",
			`order=17`:                                  "is not a JSON object of strings",
		} {
			n.wantRejected(problem, hdrLabels, labels)
			if json.Valid([]byte(labels)) {
				n.WantError(n.sendJobCall("LIST", `{"labels":`+labels+`}`), jsapi.CodeBadRequest, problem)
			}
		}
		for request, problem := range map[string]string{
			`{"labels":{}}`:        "name at least one",
			`{"all_tenants":true}`: `"all_tenants" needs "labels"`,
			`{"labels":{"a":"1"},"tenant":"t","all_tenants":true}`: `cannot be combined with "tenant"`,
		} {
			n.WantError(n.sendJobCall("SEARCH", request), jsapi.CodeBadRequest, problem)
			n.WantError(n.Send(redriveS, "", request), jsapi.CodeBadRequest, problem)
		}
		n.WantError(n.sendJobCall("LIST", `{"view":"next","labels":{"a":"1"}}`), jsapi.CodeBadRequest, "accepts only")
		n.wantLabelled(`{"E_9":"\"\\","a-b":"\u00fc"}`, nil, 1)
		n.confirm(n.Fetch(1)[0], "", "")
		if got := n.records()[0].Labels; got.Get("c.d") != "<&>" || got.Get(name) != value {
			t.Errorf("the record has the labels %s", got)
		}
	})
}

func TestLabelsNeedTheirFeatureLevel(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{FeatureLevel: func() int { return 16 }}, nil, func(_ *testing.T, n *node) {
		n.wantRejected("needs cluster feature level 17", hdrLabels, order17)
	})
}

func TestRelativesOfAJobInheritItsLabels(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const own = `{"order":"17","site":"a"}`
		n.declareUndo(nil)
		n.PublishJob("s.trip", hdrLabels, own, jsapi.HdrJobUnique, "u")
		n.PublishJob("s.trip", hdrLabels, `{"order":"18"}`, jsapi.HdrJobUnique, "u")
		parent := n.wantSupported(1)[0]
		n.FailOver()
		n.PublishJob("s.a", child(parent, "b", 0)...)
		n.PublishJob("s.a", child(parent, "b", 1, "holdfast-labels", `{"site":"b","depth":"1"}`)...)
		n.wantRejected("together with those that the child inherits, there are 5 labels",
			child(parent, "c", 0, hdrLabels, `{"x":"1","y":"1","z":"1"}`)...)
		children := n.wantSupported(2, 3)
		n.wantLabels(children[0], own)
		n.wantLabels(children[1], `{"depth":"1","order":"17","site":"b"}`)

		n.confirm(parent, "+TERM", "")
		failureJob := n.wantSupported(4)[0]
		n.wantLabels(failureJob, own)
		n.confirm(failureJob, "", "")
		n.wantRedrive(m{"labels": m{"site": "a"}}, 1, jsapi.RedriveSkips{})
		n.wantLabels(n.wantSupported(5)[0], own)

		n.changeSchedule(everyMinute(m{"headers": m{hdrLabels: `{"report":"daily"}`}}))
		n.wantLabelled(`{"report":"daily"}`, nil)
		n.wantLabelled(`{"report":"daily"}`, m{"state": "schedule"}, 6)
		pass(61 * time.Second)
		if info := n.latest(7); info.Labels.Get("report") != "daily" {
			t.Errorf("the job of the schedule is %+v", info)
		}
	})
}

func TestTheLabelIndexFollowsAJobToItsLetterAndItsRecord(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const both = `{"order":"17","site":"a"}`
		n.PublishJob("s.a", hdrLabels, both, jsapi.HdrJobTenant, "acme")
		n.PublishJob("s.a", hdrLabels, both)
		running := n.Fetch(2)
		n.PublishJob("s.a")
		n.PublishJob("s.a", hdrLabels, `{"site":"a"}`)
		n.PublishJob("s.b", hdrLabels, order17, jsapi.HdrJobDelay, "1h", jsapi.HdrJobTenant, "other")
		n.PublishJob("s.a", hdrLabels, both)
		n.wantLabelRows(4+2+1+2+2, 0, 0)
		n.wantLabelled(order17, nil, 1, 2, 5, 6)
		n.wantLabelled(both, nil, 1, 2, 6)
		n.wantLabelled(order17, m{"tenant": "acme"}, 1)
		n.wantLabelled(order17, m{"state": "ready"}, 6)
		n.wantLabelled(order17, m{"filter": "s.b"}, 5)
		n.wantLabelled(`{"order":"1"}`, nil)

		slices.SortFunc(running, func(a, b sent) int { return int(n.Seqs([]sent{a})[0]) - int(n.Seqs([]sent{b})[0]) })
		n.confirm(running[0], "+TERM", "")
		n.confirm(running[1], "", "")
		n.FailOver()
		n.wantLabelRows(1+2+2, 4, 4+2)
		n.wantLabelled(both, m{"view": "ended", "state": "dead", "tenant": "acme"}, 1)
		n.wantLabelled(both, m{"view": "ended", "state": "done"}, 2)
		n.wantMatches("S", m{"view": "records", "labels": m{"site": "a"}, "all_tenants": true}, 1, 2)
		summary := must[jsapi.JobListResponse](n, "JOB.LIST.S", m{"view": "summary", "labels": m{"order": "17"}})
		if got := fmt.Sprint(summary.Counts); got != "map[dead:1 delayed:1 ready:1]" {
			t.Errorf("the counts are %s", got)
		}

		n.removeJobs(jsapi.BulkPurge, nil, nil)
		n.wantLabelled(order17, nil)
		n.wantUndo(1, 4)
		n.wantLabelled(order17, nil, 9, 10)
		for _, stream := range []string{"S", "D", "H"} {
			n.Call("STREAM.PURGE."+stream, "")
		}
		n.wantLabelRows(0, 0, 0)
	})
}

func TestAChangeByLabelMustNameTheTenantsThatItReaches(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const untenanted = 300 // more than one step
		n.Burst(untenanted, func(int) (string, string) { return "s.a", header(hdrLabels, order17) })
		n.PublishJob("s.a", hdrLabels, order17, jsapi.HdrJobTenant, "acme", jsapi.HdrJobPriority, "0")
		n.PublishJob("s.b", hdrLabels, order17, jsapi.HdrJobTenant, "other", jsapi.HdrJobPriority, "0")
		n.PublishJob("s.a", hdrLabels, `{"order":"18"}`)
		search := fmt.Sprintf(`{"labels":%s,"from":%d}`, order17, untenanted)
		if reply := n.Reply(n.sendJobCall("SEARCH", search)).Body; !strings.Contains(reply, `"reason":"all_tenants_required"`) {
			t.Errorf("the reply is %s", reply)
		}
		n.wantMatches("S", m{"labels": m{"order": "18"}}, untenanted+3)
		for running := n.Fetch(500); len(running) > 0; running = n.Fetch(500) {
			for _, job := range running {
				n.Ack(job.Reply, "+TERM")
			}
		}
		pass(time.Second)
		n.WantError(n.Send(redriveS, "", `{"labels":`+order17+`}`), jsapi.CodeBadRequest, "name the tenant")
		n.WantMessages(0, "after the rejected redrive")
		n.wantRedrive(m{"labels": m{"order": "18"}}, 1, jsapi.RedriveSkips{})
		n.wantRedrive(m{"labels": m{"order": "17"}, "tenant": "acme"}, 1, jsapi.RedriveSkips{})
		n.wantRedrive(m{"labels": m{"order": "17"}, "all_tenants": true, "filter": "s.b"}, 1, jsapi.RedriveSkips{})
		n.wantRedrive(m{"labels": m{"order": "17"}}, untenanted, jsapi.RedriveSkips{})
	})
}

func TestACountByLabelHasALimit(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		for range jsapi.MaxCountedByLabel / 5000 {
			n.Burst(5000, func(int) (string, string) { return "s.a", header(hdrLabels, order17) })
		}
		counts := jsapi.JobListRequest{View: jsapi.JobViewCounts, Labels: order17}
		if page, _ := n.view(counts); page.Partial || page.Counts[jsapi.JobReady] != jsapi.MaxCountedByLabel {
			t.Errorf("at the limit, the reply is %+v", page)
		}
		n.PublishJob("s.a", hdrLabels, order17)
		if page, _ := n.view(counts); !page.Partial {
			t.Errorf("beyond the limit, the reply is %+v", page)
		}
		n.WantError(n.sendJobCall("LIST", `{"view":"summary","labels":`+order17+`}`), jsapi.CodeBadRequest, "too many to count")
	})
}

// cancelByLabel takes the first pass of a cancel of order 17, and sends the request for the second. meanwhile runs between
// the search and the cancel.
func (n *node) cancelByLabel(meanwhile func()) (stopping []uint64, inbox string) {
	n.T.Helper()
	labels := json.RawMessage(order17)
	found := must[jsapi.JobSearchResponse](n, "JOB.SEARCH.S", m{"labels": labels})
	meanwhile()
	req := m{"action": "cancel", "seqs": found.Seqs, "removal": m{"token": "t"}}
	stopping = must[jsapi.JobBulkResponse](n, "JOB.BULK.S", req).Stopping
	req["seqs"], req["second_pass"] = stopping, m{"labels": labels, "from": found.To + 1}
	body, _ := json.Marshal(req)
	return stopping, n.sendJobCall("BULK", string(body))
}

func (n *node) wantSecondPass(inbox string, changed uint64, stopping ...uint64) {
	n.T.Helper()
	var got jsapi.JobBulkResponse
	body := n.Reply(inbox).Body
	if err := json.Unmarshal([]byte(body), &got); err != nil || got.Changed != changed || !slices.Equal(got.Stopping, stopping) {
		n.T.Fatalf("the second pass is answered with %s, want %d changed and %v stopping", body, changed, stopping)
	}
}

func TestACancelByLabelCatchesARunningFanOut(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const grandchildren = 700 // several steps
		n.PublishJob("s.a", hdrLabels, order17)
		parent, first := n.Fetch(1)[0], sent{}
		stopping, inbox := n.cancelByLabel(func() {
			n.PublishJob("s.a", hdrParent, parent.Reply)
			first = n.Fetch(1)[0]
			n.Burst(grandchildren, func(int) (string, string) { return "s.a", header(hdrParent, first.Reply) })
		})
		if !slices.Equal(stopping, []uint64{1}) {
			t.Fatalf("%v are stopping", stopping)
		}
		n.wantRejected("lease lost", hdrParent, parent.Reply)
		n.PublishJob("s.a", hdrLabels, order17) // the last act of the parent's handler
		other := n.PublishJob("s.a", hdrLabels, `{"order":"18"}`).Seq
		pass(5 * time.Second)
		n.WantNoReply(inbox, "the parent still runs")
		n.confirm(parent, "", "")
		pass(100 * time.Millisecond)
		n.WantNoReply(inbox, "the child still runs")
		n.PublishJob("s.a", hdrLabels, order17)
		n.confirm(first, "", "")
		pass(100 * time.Millisecond)
		n.wantSecondPass(inbox, grandchildren+3)
		n.WantStored(other)
		if all := n.removals(); len(all) != 1 || all[0].Removed != grandchildren+4 {
			t.Errorf("the removals are %+v", all)
		}
	})
}

// An idle worker would otherwise start each new job, whose handler would enqueue more.
func TestNoJobOfALabelStartsDuringItsCancel(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", hdrLabels, order17)
		running := n.Fetch(1)[0]
		_, inbox := n.cancelByLabel(func() {})
		pass(100 * time.Millisecond)
		idle := n.Pull("W", `{"batch":1}`)
		n.PublishJob("s.a", hdrLabels, order17)
		n.PublishJob("s.a", hdrLabels, `{"order":"18"}`)
		if started := n.Reply(idle); !strings.Contains(started.Header, `"18"`) {
			t.Fatalf("the worker has got %+v", started)
		}
		n.confirm(running, "", "")
		pass(100 * time.Millisecond)
		n.wantSecondPass(inbox, 1)
		n.PublishJob("s.a", hdrLabels, order17)
		n.Fetch(1)
	})
}

func TestASecondPassLeavesTheFailureJobsThatTheCancelHasStarted(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.declareUndo(nil)
		n.PublishJob("s.trip", hdrLabels, order17)
		req := m{"action": "cancel", "seqs": []uint64{1}, "removal": m{"token": "t", "everything": true}}
		n.wantBulk(req, 1, 0)
		req["second_pass"] = m{"labels": m{"order": "17"}}
		n.wantBulk(req, 0, 0)
		n.WantStored(2)
	})
}

func TestASecondPassWaitsForOneLeaseAndNotForTheNextLeader(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", hdrLabels, order17)
		n.replyWith(n.Fetch(1)[0], "+WPI 1h", "")
		_, inbox := n.cancelByLabel(func() {})
		pass(jsapi.MaxJobWait - time.Second)
		n.WantNoReply(inbox, "the job still runs")
		pass(2 * time.Second)
		n.wantSecondPass(inbox, 0, 1)

		n.PublishJob("s.a", hdrLabels, order17)
		n.Fetch(1)
		_, inbox = n.cancelByLabel(func() {})
		n.EndTerm()
		n.WantError(inbox, jsapi.CodeClusterNotAvail, "")
	})
}

func TestAnUndoOmitsOnlyTheJobsThatALaterCancelByLabelSelects(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", hdrLabels, order17)
		n.PublishJob("s.a", hdrLabels, `{"order":"18"}`)
		n.removeJobs(jsapi.BulkPurge, nil, nil)
		n.PublishJob("s.a")
		n.removeJobs(jsapi.BulkCancel, m{"labels": m{"order": "17"}}, m{"more": true})
		n.WantJobs(3) // only a removal of the whole queue holds the deliveries
		pass(11 * time.Second)
		n.wantUndo(1, 1, "1 later_cancel")
	})
}

func TestAnErasureLeavesNoLabel(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		secret := secretOf("acme")
		for range 4 {
			n.PublishJob("s.a", hdrLabels, `{"user":"`+secret+`"}`, jsapi.HdrJobTenant, "acme")
		}
		running := n.Fetch(2)
		n.confirm(running[0], "", "")
		n.confirm(running[1], "+TERM", "")
		selection := m{"tenant": "acme", "labels": m{"user": secret}}
		n.wantBulk(m{"action": "cancel", "seqs": []uint64{4}, "removal": m{"selection": selection}}, 1, 0)
		n.wantLabelRows(2, 2, 6)
		n.eraseTenant("acme")
		n.wantLabelRows(0, 0, 0)
		if left := n.countStored(secret); left > 0 {
			t.Errorf("the label is still stored %d times", left)
		}
	})
}

func TestARemovalKeepsNoValueOfALabel(t *testing.T) {
	t.Parallel()
	for name, erase := range map[string]func(*node){
		"of the job":    func(n *node) { n.jobCall("ERASE", m{"seq": 2}) },
		"of the tenant": func(n *node) { n.eraseTenant("acme") },
	} {
		t.Run("after an erasure "+name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				secret := secretOf("acme")
				n.PublishJob("s.a")
				n.removeJobs(jsapi.BulkPurge, nil, nil)
				n.PublishJob("s.a", hdrLabels, `{"user":"`+secret+`"}`, jsapi.HdrJobTenant, "acme")
				forAllTenants := m{"selection": m{"labels": m{"user": secret}}}
				n.wantBulk(m{"action": "cancel", "seqs": []uint64{2}, "removal": forAllTenants}, 1, 0)
				erase(n)
				if left := n.countStored(secret); left > 0 {
					t.Errorf("the label is still stored %d times", left)
				}
				if names := n.removals()[1].Hashed; !slices.Equal(names, []string{"label user"}) {
					t.Errorf("the removal names the conditions %q", names)
				}
				n.wantUndo(1, 1)
			})
		})
	}
}

func TestARepeatedSecondPassWaitsForTheJobsThatItsFirstTryHasCancelled(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", hdrLabels, order17)
		n.PublishJob("s.a", hdrLabels, `{"order":"18"}`)
		running := n.Fetch(2)
		for _, job := range running {
			n.replyWith(job, "+WPI 1h", "")
		}
		n.jobCall("CANCEL", m{"seq": 2})
		const request = `{"action":"cancel","removal":{"token":"t"},"second_pass":{"labels":` + order17 + `,"from":1}}`
		inbox := n.sendJobCall("BULK", request)
		pass(time.Second)
		n.WantNoReply(inbox, "the job still runs")
		n.FailOver()
		inbox = n.sendJobCall("BULK", request)
		pass(time.Second)
		n.WantNoReply(inbox, "the job still runs under the next leader")
		pass(jsapi.MaxJobWait)
		n.wantSecondPass(inbox, 0, 1)
	})
}
