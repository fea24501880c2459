package scenarios_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// keyConsumer creates a consumer of the jobs on s.<name>.
func (n *node) keyConsumer(name string) {
	n.T.Helper()
	n.CreateConsumer(name, m{"filter_subject": "s." + name, "ack_wait": time.Hour, "metadata": m{jsapi.MetaRetryBase: "0s"}})
}

func (n *node) wantJobsOf(consumer string, want ...uint64) []sent {
	n.T.Helper()
	got := n.Deliveries(n.Pull(consumer, `{"batch":500,"no_wait":true}`))
	if !slices.Equal(n.Seqs(got), want) {
		n.T.Fatalf("%s got the jobs %v, want %v", consumer, n.Seqs(got), want)
	}
	return got
}

func TestAKeyHoldsAcrossConsumers(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.keyConsumer("V")
		n.keyConsumer("W")
		for _, subject := range []string{"s.V", "s.W", "s.V"} {
			n.PublishJob(subject, jsapi.HdrJobKey, "k")
		}
		waiting := n.Pull("W", "")
		n.confirm(n.wantJobsOf("V", 1)[0], "-NAK", "")
		n.WantCounts(jsapi.JobCounts{Blocked: 1})
		first := n.wantJobsOf("V", 1)[0]
		n.WantNoReply(waiting, "the earlier job of its key is running")
		n.confirm(first, "", "")
		second := n.Reply(waiting)
		n.FailOver()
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
		n.CreateJobQueue(nil, nil)
		n.Burst(2*keys, func(i int) (string, string) {
			return []string{"s.V", "s.W"}[i/keys], header(jsapi.HdrJobKey, fmt.Sprint(i%keys))
		})
		n.keyConsumer("W")
		running := n.Fetch(1)[0]
		n.keyConsumer("V")
		n.WantJobs()
		n.WantCounts(jsapi.JobCounts{Running: 1, Blocked: keys - 1})
		var others []uint64
		for seq := uint64(2); seq <= keys; seq++ {
			others = append(others, seq)
		}
		n.wantJobsOf("V", others...)
		n.confirm(running, "-NAK", "")
		n.wantJobsOf("V", 1)
		n.Term.Hold()
		n.Send("$JS.API.CONSUMER.DELETE.S.V", "", "")
		n.Term.Commit()
		n.FailOver()
		n.ConsumerInfo("W")
		n.WantCounts(jsapi.JobCounts{Ready: keys})
	})
}

func TestRandomWorkOfThreeConsumersKeepsTheOrderOfEachKey(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		inWorld(t, Config{}, func(t *testing.T, n *node) {
			rng, names := rand.New(rand.NewPCG(seed, 1)), []string{"U", "V", "W"}
			n.CreateJobQueue(nil, nil)
			for _, name := range names {
				n.keyConsumer(name)
			}
			var stored [4][]uint64 // by key
			var running [4]sent
			for step := range 200 {
				key := rng.IntN(len(stored))
				switch op := rng.IntN(20); {
				case op < 8:
					stored[key] = append(stored[key], n.PublishJob("s."+names[rng.IntN(3)], jsapi.HdrJobKey, fmt.Sprint(key)).Seq)
				case op < 9:
					n.FailOver()
				case len(stored[key]) == 0:
				case op < 11 && len(stored[key]) > 1:
					must[jsapi.SuccessResponse](n, "STREAM.MSG.DELETE.S", m{"seq": stored[key][1]})
					stored[key] = slices.Delete(stored[key], 1, 2)
				case op < 14:
					n.confirm(running[key], "-NAK", "")
					running[key] = sent{}
				default:
					n.Replan(func() { n.Ack(running[key].Reply, "") })
					running[key], stored[key] = sent{}, stored[key][1:]
				}
				for _, name := range names {
					for _, job := range n.Deliveries(n.Pull(name, `{"batch":9,"no_wait":true}`)) {
						seq := n.Seqs([]sent{job})[0]
						key := slices.IndexFunc(stored[:], func(seqs []uint64) bool { return len(seqs) > 0 && seqs[0] == seq })
						if key < 0 || running[key].Reply != "" {
							t.Fatalf("seed %d, step %d: job %d started; stored are %v", seed, step, seq, stored)
						}
						running[key] = job
					}
				}
				for key := range stored {
					if len(stored[key]) > 0 && running[key].Reply == "" {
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
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"ack_wait": time.Hour, "max_ack_pending": 2000})
		for range 2 {
			n.PublishJob("s.a", jsapi.HdrJobKey, "k", jsapi.HdrJobTenant, "t")
		}
		first := n.WantJobs(1)[0]
		release(m{"key": "k", "tenant": "t"}, 0, 1)
		must[jsapi.SuccessResponse](n, "STREAM.MSG.DELETE.S", m{"seq": 1})
		release(m{"key": "k"}, 0, 0)
		n.WantJobs()
		release(m{"key": "k", "tenant": "t"}, 1, 2)
		n.confirm(first, "+WPI", "-ERR lease lost")
		n.WantJobs(2)

		n.Burst(1100, func(int) (string, string) { return "s.a", "" })
		n.Fetch(1100)
		must[jsapi.PurgeResponse](n, "STREAM.PURGE.S", nil)
		kept := n.PublishJob("s.a").Seq
		next := n.PublishJob("s.a", jsapi.HdrJobKey, "k", jsapi.HdrJobTenant, "t").Seq
		n.WantJobs(kept)
		release(m{"all": true}, 1101, 0)
		n.FailOver()
		n.WantJobs(next)
		n.WantCounts(jsapi.JobCounts{Running: 2})

		for _, body := range []string{"", `{"tenant":"t"}`, `{"all":true,"key":"k"}`, `{"all":true,"tenant":"t"}`} {
			n.WantError(n.Send("$JS.API.STREAM.RELEASE.S", "", body), jsapi.CodeBadRequest, `send either "key"`)
		}
		must[jsapi.Response](n, "STREAM.CREATE.P", m{"name": "P"})
		n.WantError(n.Send("$JS.API.STREAM.RELEASE.P", "", `{"all":true}`), jsapi.CodeBadRequest, "not a job queue")
	})
}

func TestAnUrgentJobRaisesTheFirstJobOfItsKey(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		n.setQueueMetadata(m{jsapi.MetaKeyPriority: "true"})
		runs := func(seqs ...uint64) {
			t.Helper()
			for _, seq := range seqs {
				got := n.Fetch(1)
				if len(got) != 1 || n.Seqs(got)[0] != seq {
					t.Fatalf("got the jobs %v, want %d", n.Seqs(got), seq)
				}
				n.confirm(got[0], "+ACK", "")
			}
		}
		publish := func() {
			n.PublishJob("s.a")
			n.PublishJob("s.a", jsapi.HdrJobKey, "k", jsapi.HdrJobPriority, "1")
			n.PublishJob("s.a", jsapi.HdrJobKey, "k", jsapi.HdrJobPriority, "2")
			n.Replan(func() { n.Publish("s.a", header(jsapi.HdrJobKey, "k", jsapi.HdrJobPriority, "9"), "x") })
			disturb()
		}
		publish()
		runs(2, 3, 4, 1)
		publish()
		n.jobCall("CANCEL", m{"seq": 8})
		runs(5, 6, 7)
		publish()
		n.setQueueMetadata(nil)
		runs(10, 9, 11, 12) // the job that was raised stays so
		n.wantJobRows(1)
	})
}
