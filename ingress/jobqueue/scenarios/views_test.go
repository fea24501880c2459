package scenarios_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage"
)

func (n *node) view(req jsapi.JobListRequest) (page jsapi.JobListResponse, seqs []uint64) {
	n.T.Helper()
	page = must[jsapi.JobListResponse](n, "JOB.LIST.S", req)
	for i := range page.Jobs {
		seqs = append(seqs, page.Jobs[i].Seq)
	}
	return page, seqs
}

// wantFound checks the jobs that JobViewID finds, and returns whether the search was partial.
func (n *node) wantFound(id string, want ...uint64) (partial bool) {
	n.T.Helper()
	page, got := n.view(jsapi.JobListRequest{View: jsapi.JobViewID, ID: id})
	if !slices.Equal(got, want) {
		n.T.Fatalf("the ID %s is that of %v, want %v", id, got, want)
	}
	return page.Partial
}

func (n *node) createQueueWithHistory() {
	n.CreateJobQueue(nil, m{jsapi.MetaHistory: "H"})
	n.setHistory("CREATE", nil)
	n.CreateConsumer("W", m{"ack_wait": time.Hour, "max_ack_pending": -1})
}

func TestNextViewListsJobsInTheOrderOfDelivery(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.createQueueWithHistory()
		for range 3 {
			n.PublishJob("s.a", jsapi.HdrJobTenant, "t0")
		}
		for _, job := range n.Fetch(3) {
			n.confirm(job, "-NAK 1s", "")
		}
		n.Burst(200, func(i int) (string, string) {
			kv := []string{jsapi.HdrJobTenant, fmt.Sprint("t", i%3), jsapi.HdrJobPriority, fmt.Sprint(4 + i%7/6)}
			if i%10 == 0 {
				kv = append(kv, jsapi.HdrJobDelay, []string{"1s", "1h"}[i/10%2])
			}
			return "s.a", header(kv...)
		})
		pass(5 * time.Second)
		page, listed := n.view(jsapi.JobListRequest{View: jsapi.JobViewNext, Limit: jsapi.MaxJobListLimit})
		short, first := n.view(jsapi.JobListRequest{View: jsapi.JobViewNext, Limit: 40})
		if len(listed) != 193 || page.Next != 0 || page.Partial ||
			!slices.Equal(first, listed[:40]) || short.Next != listed[40] {
			t.Fatalf("listed %v, then %d; with a limit %v, then %d", listed, page.Next, first, short.Next)
		}
		for _, seq := range listed {
			job := n.Fetch(1)
			if got := n.Seqs(job); !slices.Equal(got, []uint64{seq}) {
				t.Fatalf("got job %v in place of %d of %v", got, seq, listed)
			}
			n.confirm(job[0], "+ACK", "")
		}
	})
}

func TestCountsAndRetryingViews(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.createQueueWithHistory()
		for range 4 {
			n.PublishJob("s.a", jsapi.HdrJobBatch, "b")
		}
		running := n.Fetch(4)
		n.confirm(running[0], "-NAK 1h", "")
		n.confirm(running[1], "+SNOOZE 1h", "")
		n.jobCall("CANCEL", m{"seq": 3}) // its lease lasts
		n.PublishJob("s.a", jsapi.HdrJobAfter, "b")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		n.PublishJob("s.a", jsapi.HdrJobDelay, "1h")
		want := map[jsapi.JobState]uint64{"delayed": 3, "running": 1, "waiting": 1, "ready": 1, "blocked": 1}
		page, _ := n.view(jsapi.JobListRequest{View: jsapi.JobViewCounts})
		if page.Partial || !maps.Equal(page.Counts, want) {
			t.Errorf("counted %+v, want %v", page, want)
		}
		n.wantListed(jsapi.JobListRequest{View: jsapi.JobViewRetrying}, 1, 1)
		n.wantListed(jsapi.JobListRequest{View: jsapi.JobViewRetrying, Filter: "s.b"}, 1)

		must[jsapi.Response](n, "CONSUMER.DELETE.S.W", nil)
		for _, view := range []jsapi.JobView{jsapi.JobViewCounts, jsapi.JobViewNext} {
			if page, _ := n.view(jsapi.JobListRequest{View: view}); !page.Partial {
				t.Errorf("the view %s is complete without a consumer", view)
			}
		}
		for _, body := range []string{
			`{"view":"x"}`, `{"view":"id"}`, `{"view":"next","key":"k"}`, `{"view":"counts","from":1}`,
		} {
			n.WantError(n.sendJobCall("LIST", body), jsapi.CodeBadRequest, "view")
		}
	})
}

func TestIDViewSearchesEveryTenant(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.createQueueWithHistory()
		publish := func(tenant string, kv ...string) {
			n.PublishJob("s.a", append(kv, jsapi.HdrJobTenant, tenant, jsapi.HdrJobID, "x")...)
		}
		publish("old")
		n.finishJobs("+ACK", 1)
		n.EditStore(func(b *storage.Batch) { n.unpackHistory(b) })
		publish("done")
		n.finishJobs("+ACK", 2)
		if !n.wantFound("x", 2) {
			t.Error("the search is complete, although it has missed an unpacked record")
		}
		must[jsapi.Response](n, "STREAM.MSG.DELETE.H", m{"seq": 1})

		publish("running")
		publish("dead", jsapi.HdrJobMaxAttempts, "1")
		n.confirm(n.WantJobs(3, 4)[1], "-NAK", "")
		publish("delayed", jsapi.HdrJobDelay, "1h")
		n.PublishJob("s.a", jsapi.HdrJobTenant, "blocked", jsapi.HdrJobKey, "k", jsapi.HdrMsgID, "message")
		publish("blocked", jsapi.HdrJobKey, "k")
		n.PublishJob("s.a", jsapi.HdrJobID, "x")
		for range 2 {
			if n.wantFound("x", 2, 3, 4, 5, 7, 8) || n.wantFound("message", 6) || n.wantFound("typo") {
				t.Error("the search is partial")
			}
			n.FailOver()
		}
		must[jsapi.Response](n, "STREAM.MSG.DELETE.H", m{"seq": 2})
		n.wantHistoryRows(0)
	})
}

func TestIDViewIsPartialBeyondTheLimitOfTenants(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.createQueueWithHistory()
		finish := func(from, count int) {
			n.Burst(count, func(i int) (string, string) {
				return "s.a", header(jsapi.HdrJobTenant, fmt.Sprint(from+i), jsapi.HdrJobID, fmt.Sprint("id", from+i))
			})
			running := n.Fetch(count)
			resume := n.Stall()
			for _, job := range running {
				n.Ack(job.Reply, "+ACK")
			}
			resume()
			wait()
		}
		finish(1, 10_000)
		if n.wantFound("id9999", 9999) {
			t.Error("the search is partial at the limit")
		}
		finish(10_001, 1)
		if !n.wantFound("id10001") {
			t.Error("the search is complete beyond the limit")
		}
		n.PublishJob("s.a")
		n.drain(1, "")
		must[jsapi.Response](n, "STREAM.PURGE.H", m{"keep": 1})
		finish(20_001, 1024) // a sweep makes room for them
		must[jsapi.Response](n, "STREAM.PURGE.H", m{"keep": 1})
		if n.wantFound("id21024", 11_026) {
			t.Error("the search is still partial")
		}
	})
}

func TestListOfLargeJobsKeepsOnlyTheStartOfEachPayload(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.createQueueWithHistory()
		payload := strings.Repeat("p", 300<<10) // a step reads one
		for range 3 {
			n.Reply(n.Publish("s.a", "", payload))
		}
		page, seqs := n.view(jsapi.JobListRequest{Data: true})
		if !slices.Equal(seqs, []uint64{1, 2, 3}) || len(page.Jobs[2].Data) != jsapi.MaxJobData || page.Next != 0 {
			t.Errorf("listed %v, then %d", seqs, page.Next)
		}
		if got := must[jsapi.MsgGetResponse](n, "STREAM.MSG.GET.S", m{"seq": 2}); string(got.Message.Data) != payload {
			t.Errorf("got %d bytes of the payload", len(got.Message.Data))
		}
	})
}
