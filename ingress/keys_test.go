package ingress

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// keyConsumer creates a consumer of the jobs on s.<name>.
func (n *node) keyConsumer(name string) {
	n.w.t.Helper()
	n.consumer(name, m{"filter_subject": "s." + name, "ack_wait": time.Hour, "metadata": m{jsapi.MetaRetryBase: "0s"}})
}

func (n *node) wantJobsOf(consumer string, want ...uint64) []sent {
	n.w.t.Helper()
	got := n.deliveries(n.pull(consumer, `{"batch":500,"no_wait":true}`))
	if !slices.Equal(n.seqs(got), want) {
		n.w.t.Fatalf("%s got the jobs %v, want %v", consumer, n.seqs(got), want)
	}
	return got
}

func TestAKeyHoldsAcrossConsumers(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.jobQueue(nil, nil)
		n.keyConsumer("V")
		n.keyConsumer("W")
		for _, subject := range []string{"s.V", "s.W", "s.V"} {
			n.job(subject, jsapi.HdrJobKey, "k")
		}
		waiting := n.pull("W", "")
		n.confirm(n.wantJobsOf("V", 1)[0], "-NAK", "")
		n.wantCounts(jsapi.JobCounts{Blocked: 1})
		first := n.wantJobsOf("V", 1)[0]
		n.silent(waiting, "the earlier job of its key is running")
		n.confirm(first, "", "")
		second := n.answer(waiting)
		n.failOver()
		n.wantJobsOf("V")
		n.confirm(second, "", "")
		n.confirm(n.wantJobsOf("V", 3)[0], "", "")
		n.wantJobRows(2)
	})
}

func TestKeysFollowConsumersThatComeAndGo(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		const keys = 2*jobs.MaxStep + 1
		n.jobQueue(nil, nil)
		n.burst(2*keys, func(i int) (string, string) {
			return []string{"s.V", "s.W"}[i/keys], header(jsapi.HdrJobKey, fmt.Sprint(i%keys))
		})
		n.keyConsumer("W")
		running := n.fetch(1)[0]
		n.keyConsumer("V")
		n.wantJobs()
		n.wantCounts(jsapi.JobCounts{Running: 1, Blocked: keys - 1})
		var others []uint64
		for seq := uint64(2); seq <= keys; seq++ {
			others = append(others, seq)
		}
		n.wantJobsOf("V", others...)
		n.confirm(running, "-NAK", "")
		n.wantJobsOf("V", 1)
		n.term.hold()
		n.send("$JS.API.CONSUMER.DELETE.S.V", "", "")
		n.term.commit()
		n.failOver()
		n.consumerInfo("W")
		n.wantCounts(jsapi.JobCounts{Ready: keys})
	})
}

func TestJobsIndexedBeforeAnUpgradeKeepTheirKeyAcrossConsumers(t *testing.T) {
	t.Parallel()
	var level atomic.Int64
	level.Store(5)
	inWorld(t, Config{FeatureLevel: func() int { return int(level.Load()) }}, func(_ *testing.T, n *node) {
		n.jobQueue(nil, nil)
		n.keyConsumer("V")
		n.keyConsumer("W")
		n.job("s.V", jsapi.HdrJobKey, "k")
		n.job("s.W", jsapi.HdrJobKey, "k")
		n.wantCounts(jsapi.JobCounts{Ready: 1}) // an older leader could not release a parked job
		level.Store(6)
		n.wantJobs()
		n.confirm(n.wantJobsOf("V", 1)[0], "", "")
		n.wantJobs(2)
	})
}

func TestRandomWorkOfThreeConsumersKeepsTheOrderOfEachKey(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		inWorld(t, Config{}, func(t *testing.T, n *node) {
			rng, names := rand.New(rand.NewPCG(seed, 1)), []string{"U", "V", "W"}
			n.jobQueue(nil, nil)
			for _, name := range names {
				n.keyConsumer(name)
			}
			var stored [4][]uint64 // by key
			var running [4]sent
			for step := range 200 {
				key := rng.IntN(len(stored))
				switch op := rng.IntN(20); {
				case op < 8:
					stored[key] = append(stored[key], n.job("s."+names[rng.IntN(3)], jsapi.HdrJobKey, fmt.Sprint(key)).Seq)
				case op < 9:
					n.failOver()
				case len(stored[key]) == 0:
				case op < 11 && len(stored[key]) > 1:
					must[jsapi.SuccessResponse](n, "STREAM.MSG.DELETE.S", m{"seq": stored[key][1]})
					stored[key] = slices.Delete(stored[key], 1, 2)
				case op < 14:
					n.confirm(running[key], "-NAK", "")
					running[key] = sent{}
				default:
					n.rebuild(func() { n.ack(running[key].reply, "") })
					running[key], stored[key] = sent{}, stored[key][1:]
				}
				for _, name := range names {
					for _, job := range n.deliveries(n.pull(name, `{"batch":9,"no_wait":true}`)) {
						seq := n.seqs([]sent{job})[0]
						key := slices.IndexFunc(stored[:], func(seqs []uint64) bool { return len(seqs) > 0 && seqs[0] == seq })
						if key < 0 || running[key].reply != "" {
							t.Fatalf("seed %d, step %d: job %d started; stored are %v", seed, step, seq, stored)
						}
						running[key] = job
					}
				}
				for key := range stored {
					if len(stored[key]) > 0 && running[key].reply == "" {
						t.Fatalf("seed %d, step %d: job %d is stuck", seed, step, stored[key][0])
					}
				}
			}
		})
	}
}

func TestAnOperatorFreesTheKeyOfARemovedJob(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		release := func(request m, released, heldBy uint64) {
			t.Helper()
			if got := must[jsapi.ReleaseResponse](n, "STREAM.RELEASE.S", request); got.Released != released || got.HeldBy != heldBy {
				t.Fatalf("%v: replied %+v, want %d released, held by %d", request, got, released, heldBy)
			}
		}
		n.jobQueue(nil, nil)
		n.consumer("W", m{"ack_wait": time.Hour, "max_ack_pending": 2000})
		for range 2 {
			n.job("s.a", jsapi.HdrJobKey, "k", jsapi.HdrJobTenant, "t")
		}
		first := n.wantJobs(1)[0]
		release(m{"key": "k", "tenant": "t"}, 0, 1)
		must[jsapi.SuccessResponse](n, "STREAM.MSG.DELETE.S", m{"seq": 1})
		release(m{"key": "k"}, 0, 0)
		n.wantJobs()
		release(m{"key": "k", "tenant": "t"}, 1, 2)
		n.confirm(first, "+WPI", "-ERR lease lost")
		n.wantJobs(2)

		n.burst(1100, func(int) (string, string) { return "s.a", "" })
		n.fetch(1100)
		must[jsapi.PurgeResponse](n, "STREAM.PURGE.S", nil)
		kept := n.job("s.a").Seq
		next := n.job("s.a", jsapi.HdrJobKey, "k", jsapi.HdrJobTenant, "t").Seq
		n.wantJobs(kept)
		release(m{"all": true}, 1101, 0)
		n.failOver()
		n.wantJobs(next)
		n.wantCounts(jsapi.JobCounts{Running: 2})

		for _, body := range []string{"", `{"tenant":"t"}`, `{"all":true,"key":"k"}`, `{"all":true,"tenant":"t"}`} {
			n.wantError(n.send("$JS.API.STREAM.RELEASE.S", "", body), jsapi.CodeBadRequest, `send either "key"`)
		}
		must[jsapi.Response](n, "STREAM.CREATE.P", m{"name": "P"})
		n.wantError(n.send("$JS.API.STREAM.RELEASE.P", "", `{"all":true}`), jsapi.CodeBadRequest, "not a job queue")
	})
}
