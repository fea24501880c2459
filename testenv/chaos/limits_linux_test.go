package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// enqueue stores count jobs of a task, each with the options that a function returns.
func (s *shop) enqueue(task *holdfast.Task[string, string], count int, options func() []holdfast.Option) {
	const chunk = 5000
	for ; count > 0; count -= chunk {
		items := make([]holdfast.Item[string], min(count, chunk))
		for i := range items {
			items[i].Options = options()
		}
		_, err := task.EnqueueMany(s.tb.Context(), s.client, items)
		must(s.tb, "enqueueing", err)
	}
}

// reportRate runs count jobs of plainTask with a handler that does nothing. It reports their rate, and the node's processor
// time for each.
func (s *shop) reportRate(b *testing.B, name string, count int) {
	b.Helper()
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	var done atomic.Int64
	pid := s.cluster.Nodes[0].PID()
	before, _ := process.CPUSeconds(pid) // the second call reports any error
	began := time.Now()
	handle := func(context.Context, *holdfast.Job, string) (string, error) {
		if done.Add(1) == int64(count) {
			after, err := process.CPUSeconds(pid)
			if err != nil {
				b.Error(err)
			}
			b.ReportMetric(float64(count)/time.Since(began).Seconds(), name+"-jobs/s")
			b.ReportMetric((after-before)*1e6/float64(count), name+"-node-µs/job")
			stop()
		}
		return "", nil
	}
	worker := holdfast.Worker{Concurrency: setting(b, "SLOTS", 256)}
	must(b, "working", s.client.Work(ctx, worker, plainTask.Handle(handle), fillerTask.Handle(handle)))
}

// BenchmarkLimits reports the rate of JOBS jobs on one node: without labels, beside BLOCKED jobs that wait for a limit, and as
// a crawler with and without a limit. The case "plain" also runs on a HOLDFAST_BIN that has no limits.
func BenchmarkLimits(b *testing.B) {
	count := setting(b, "JOBS", 200_000)
	none := func() []holdfast.Option { return nil }
	limit := func(s *shop, settings holdfast.LimitSettings) {
		s.enqueue(plainTask, 1, none) // creates the queue
		must(b, "creating the limit", s.client.Queue("SHOP").Limit("sites").Configure(b.Context(), settings))
	}
	b.Run("plain", func(b *testing.B) {
		s := newShop(b, 1)
		s.enqueue(plainTask, count, none)
		s.reportRate(b, "plain", count)
	})
	b.Run("blocked", func(b *testing.B) {
		s := newShop(b, 1)
		limit(s, holdfast.LimitSettings{Tasks: []string{"filler"}, By: new("site"), Rate: "1/24h"})
		s.enqueue(fillerTask, setting(b, "BLOCKED", 1_000_000), func() []holdfast.Option {
			return []holdfast.Option{holdfast.Labels{"site": "example.com"}}
		})
		s.enqueue(plainTask, count, none)
		s.reportRate(b, "beside", count)
	})
	// The busiest site has a seventh of the jobs, so its three slots alone decide when the last job ends. The rate is
	// therefore that of the first half, during which other sites have jobs too.
	for _, name := range []string{"free", "limited"} {
		b.Run("crawler-"+name, func(b *testing.B) {
			s, rng := newShop(b, 1), rand.New(rand.NewPCG(1, 1))
			if name == "limited" {
				limit(s, holdfast.LimitSettings{Tasks: []string{"plain"}, By: new("site"), MaxRunning: 3})
			}
			sites := rand.NewZipf(rng, 1.1, 1, 9999)
			s.enqueue(plainTask, count, func() []holdfast.Option {
				return []holdfast.Option{holdfast.Tenant(fmt.Sprint(rng.IntN(200))), holdfast.Labels{"site": fmt.Sprint(sites.Uint64())}}
			})
			s.reportRate(b, name, count/2)
		})
	}
}
