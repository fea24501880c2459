package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestACancelByLabelEndsARunningFanOutThroughAKill(t *testing.T) {
	long(t)
	s, crawl := newShop(t, 3), holdfast.NewWorkflow[int, int]("SHOP", "crawl")
	s.fill(3, func() string { return "another job" })
	go func() { // the missing runs would show its failure
		_ = s.client.Work(t.Context(), holdfast.Worker{Concurrency: 16},
			crawl.Handle(func(ctx context.Context, job *holdfast.Job, depth int) (int, error) {
				s.firings.Add(1)
				_, err := holdfast.Map(ctx, job, "links", crawl, slices.Repeat([]int{depth + 1}, 4)) // it never ends
				return depth, err
			}))
	}()
	_, err := crawl.Enqueue(t.Context(), s.client, 0, holdfast.Labels{"crawl": "17"})
	must(t, "enqueueing", err)
	poll.For(t, "a wide fan-out", func() bool { return s.firings.Load() > 1000 })

	s.runThroughKill("job cancel SHOP --label crawl=17 --force", func(r *jsapi.JobRemoval) bool { return r.Removed > 0 })
	var left struct{ Jobs []jsapi.JobInfo }
	must(t, "listing", s.run("job ls SHOP", &left))
	if len(left.Jobs) != 3 {
		t.Errorf("%d jobs are left, want the 3 without the label", len(left.Jobs))
	}
}

// requester implements jobclient.Transport.
type requester struct{ conn *nats.Conn }

func (r requester) Send(ctx context.Context, subject string, body []byte) ([]byte, error) {
	reply, err := r.conn.RequestWithContext(ctx, subject, body)
	if err != nil {
		return nil, err
	}
	return reply.Data, nil
}

// BenchmarkLabels reports the median times for listing and for cancelling the hundred jobs of one label, in queues of two
// sizes. The jobs of a label are spread evenly over the queue, and each round takes a label that has not been read before.
func BenchmarkLabels(b *testing.B) {
	const perLabel, rounds, chunk = 100, 15, 5000
	for _, size := range []int{10_000, setting(b, "JOBS", 1_000_000)} {
		b.Run(strconv.Itoa(size), func(b *testing.B) {
			s, ctx, orders := newShop(b, 1), b.Context(), size/perLabel
			for first := 0; first < size; first += chunk {
				items := make([]holdfast.Item[string], min(size-first, chunk))
				for i := range items {
					items[i].Options = []holdfast.Option{holdfast.Labels{"order": strconv.Itoa((first + i) % orders)}}
				}
				_, err := fillerTask.EnqueueMany(ctx, s.client, items)
				must(b, "filling the queue", err)
			}
			conn, err := nats.Connect(s.cluster.URLs())
			must(b, "connecting", err)
			b.Cleanup(conn.Close)
			client := jobclient.Client{Transport: requester{conn}, Prefix: jsapi.DefaultPrefix + "."}
			for i, unit := range []string{"list-ms", "cancel-ms"} {
				var times []time.Duration
				for round := range rounds {
					order, _ := json.Marshal(map[string]string{"order": fmt.Sprint((2*round + i) * orders / (2 * rounds))})
					selection, began := jsapi.JobListRequest{Labels: jsapi.Labels(order)}, time.Now()
					found, err := []labelAction{listByLabel, cancelByLabel}[i](ctx, client, selection)
					times = append(times, time.Since(began))
					if err != nil || found != perLabel {
						b.Fatalf("%s: %d jobs, %v", unit, found, err)
					}
				}
				slices.Sort(times)
				b.ReportMetric(times[rounds/2].Seconds()*1000, unit)
			}
		})
	}
}

type labelAction func(context.Context, jobclient.Client, jsapi.JobListRequest) (jobs int, _ error)

func listByLabel(ctx context.Context, client jobclient.Client, selection jsapi.JobListRequest) (jobs int, _ error) {
	err := client.ScanJobs(ctx, "SHOP", selection, func(*jsapi.JobInfo) bool {
		jobs++
		return true
	})
	return jobs, err
}

func cancelByLabel(ctx context.Context, client jobclient.Client, selection jsapi.JobListRequest) (jobs int, _ error) {
	found, err := client.SearchJobs(ctx, "SHOP", jsapi.JobSearchRequest{JobListRequest: selection})
	if err != nil {
		return 0, err
	}
	req := jsapi.JobBulkRequest{
		Action: jsapi.BulkCancel, Seqs: found.Seqs, Children: true, Removal: &jsapi.RemovalOptions{Token: string(selection.Labels)},
	}
	reply, err := client.ChangeJobs(ctx, "SHOP", req)
	if err != nil {
		return 0, err
	}
	selection.From = found.To + 1
	req.Seqs, req.SecondPass = reply.Stopping, &selection
	_, err = client.ChangeJobs(ctx, "SHOP", req)
	return int(reply.Changed), err
}
