package ingress

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// jobOperator sends JOB requests while jobWorkers run.
type jobOperator struct {
	*jobWorkers

	asked []string // the inboxes of its requests
}

func (o *jobOperator) step() {
	var stored []uint64
	for tenant := range 3 {
		seqs := o.open[fmt.Sprintf("s.%d.%d", tenant, o.rng.IntN(4))]
		stored = append(stored, seqs[max(len(seqs)-2, 0):]...)
	}
	if len(stored) == 0 {
		return
	}
	seq := stored[o.rng.IntN(len(stored))]
	ask := func(verb, fields string) {
		o.asked = append(o.asked, o.n.sendJobCall(verb, fmt.Sprintf(`{"seq":%d%s}`, seq, fields)))
	}
	switch op := o.rng.IntN(10); {
	case op < 4:
		ask("INFO", `,"wait":"30s"`)
	case op < 7:
		ask("RUN", fmt.Sprintf(`,"delay":"%dms"`, o.rng.IntN(3)*20))
	case op < 8:
		o.done[seq] = true
		ask("CANCEL", "")
	case len(o.running) > 0:
		o.finish("+SNOOZE 10ms")
	}
}

// check requires one answer to each request, and that only the jobs which were acked or removed have ended.
func (o *jobOperator) check() (ended int) {
	for _, inbox := range o.asked {
		var got jsapi.JobInfoResponse
		body := o.n.answer(inbox).body
		if json.Unmarshal([]byte(body), &got) != nil || (got.JobInfo == nil) == (got.Error == nil) {
			o.t.Fatalf("answered %s", body)
		}
		if got.JobInfo == nil || !got.State.Final() {
			continue
		}
		if ended++; !o.done[got.Seq] || got.State == jsapi.JobDead {
			o.t.Fatalf("a job has ended that nobody ended: %s", body)
		}
	}
	return ended
}

func TestJobRequestsKeepKeysAndGetOneAnswerThroughRebuildsAndFailovers(t *testing.T) {
	t.Parallel()
	seeds := uint64(2)
	if os.Getenv("SOAK") != "" {
		seeds = 25
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.jobQueue(nil, m{jsapi.MetaKeyFrom: "subject", jsapi.MetaTenantToken: "2"})
				n.consumer("W", m{"ack_wait": time.Minute, "metadata": m{jsapi.MetaTenantMaxRunning: "2", jsapi.MetaRetryMax: "20ms"}})
				o := &jobOperator{jobWorkers: &jobWorkers{
					t: t, n: n, rng: rand.New(rand.NewPCG(seed, 1)),
					asked: map[string]string{}, open: map[string][]uint64{}, done: map[uint64]bool{}, last: map[string]uint64{},
				}}
				n.term.hold()
				for i := range 800 {
					if o.jobWorkers.step(); i%3 == 0 {
						o.observe()
						o.step()
					}
					o.observe()
				}
				n.term.release()
				for rounds := 0; n.state().Msgs > 0 || n.consumerInfo("W").NumAckPending > 0; rounds++ {
					if rounds == 1000 {
						t.Fatalf("the queue does not drain: %+v", n.consumerInfo("W").Holdfast)
					}
					n.pull("W", `{"batch":100,"expires":1000000}`)
					for o.observe(); len(o.running) > 0; o.observe() {
						o.finish("+ACK")
					}
					pass(time.Second)
				}
				pass(jsapi.MaxJobWait)
				if o.check() == 0 {
					t.Error("no request has seen a job end")
				}
				n.wantJobRows(1)
			})
		})
	}
}
