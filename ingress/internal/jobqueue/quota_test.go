package jobqueue_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/journal"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/internal/quota"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

var tenKB = strings.Repeat("v", 10_000)

// savedBytes returns the counted size of the saved state of S and D, after comparing it with their rows.
func (n *node) savedBytes() (total uint64) {
	n.T.Helper()
	for _, name := range []string{"S", "D"} {
		row, _ := n.Directory().Row("A", name)
		var want, journals, lines, journalRows uint64
		_, err := n.Group.Store.JobRows(row.ID, nil, []byte{0, 0, 0, 1}, 1<<20, func(key, value []byte) bool {
			switch kind, size := key[4], uint64(len(key)-4+len(value)); {
			case slices.Contains([]byte{1, 57, 97, 98, 177, 178}, kind):
				want += size
			case kind == journal.SizeKind:
				journals = journal.SizeIn(value)
			case kind > journal.SizeKind && kind < 176:
				if journalRows += 2 * size; kind == journal.HeadKind+1 {
					lines += uint64(len(value))
				}
			}
			return true
		})
		got := quota.SavedBytes(storeView{Store: n.Group.Store}, row.ID)
		if err != nil || got != want+journals || journals < lines || journals > journalRows {
			n.T.Fatalf("%s counts %d bytes for %d, and %d for journals with %d (%v)", name, got-journals, want, journals, lines, err)
		}
		total += got
	}
	return total
}

func (n *node) wantQuotaFull() {
	n.T.Helper()
	n.WantError(n.Publish("s.a", "", "x"), jsapi.CodeAccountResourcesExceeded, "resource limits exceeded")
}

func TestEachKindOfSavedStateFillsAQuota(t *testing.T) {
	t.Parallel()
	for name, save := range map[string]func(n *node, job sent){
		"checkpoint": func(n *node, job sent) { n.replyWith(job, "+WPI", "", saving(tenKB)...) },
		"signal":     func(n *node, _ sent) { n.sendSignal(1, "go", tenKB) },
		"journal":    func(n *node, job sent) { n.wantAnswer(job, appending(0, "", tenKB), "+SAVED") },
		"message":    func(n *node, _ sent) { n.sendMessage(1, "chat", "id", tenKB) },
		"result": func(n *node, job sent) {
			n.PublishJob("s.a", jsapi.HdrJobParent, job.Reply, hdrBatch, "b", jsapi.HdrJobPosition, "0")
			n.finishJobs("+ACK "+tenKB, 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{Quotas: maxFile(9000)}, nil, func(t *testing.T, n *node) {
				n.PublishJob("s.a")
				job := n.wantWorkflows(1)[0]
				for _, change := range []func(){func() { save(n, job) }, func() { n.confirm(job, "+TERM", "") }, n.FailOver} {
					change()
					n.wantQuotaFull()
					if saved, info := n.savedBytes(), must[jsapi.AccountInfoResponse](n, "INFO", nil); saved < 10_000 ||
						saved > 11_000 || info.Store < saved {
						t.Fatalf("%d bytes are saved, and the account uses %d", saved, info.Store)
					}
				}
				n.WantCounts(jsapi.JobCounts{})
				n.Call("STREAM.PURGE.D", "")
				n.Call("STREAM.PURGE.S", "")
				if ack, saved := n.PublishJob("s.a"), n.savedBytes(); ack.Seq == 0 || saved != 0 {
					t.Fatalf("after the purges, %d bytes are saved, and a publish gets %+v", saved, ack)
				}
			})
		})
	}
}

// No time passes here, so only the end of a job can let another one continue.
func TestWorkflowsThatOutgrowAQuotaTogetherAllFinish(t *testing.T) {
	t.Parallel()
	const limit, count, steps = 100_000, 12, 6
	withHistory(t, Config{Quotas: maxFile(limit)}, nil, func(t *testing.T, n *node) {
		for range count {
			n.PublishJob("s.a")
		}
		running, at, rng := n.Fetch(count), map[string]int{}, rand.New(rand.NewPCG(1, 1))
		for tries := 0; len(running) > 0; tries++ {
			i := rng.IntN(len(running))
			job := running[i]
			if at[job.Reply] == steps {
				n.confirm(job, appending(steps, "", tenKB)+"+ACK", "")
				running = slices.Delete(running, i, i+1)
			} else if got := n.wantAnswer(job, appending(at[job.Reply], "", tenKB), ""); strings.HasPrefix(got, "+SAVED") {
				at[job.Reply]++
			} else if !strings.HasPrefix(got, "-ERR quota: max_file of 100000 bytes") {
				t.Fatalf("an append got %q", got)
			}
			if saved := n.savedBytes(); saved > limit+limit/8+steps*10_100 || tries == 1000 {
				t.Fatalf("after %d replies, %d jobs are left with %d bytes", tries, len(running), saved)
			}
		}
		n.WantCounts(jsapi.JobCounts{})
	})
}

func TestAJobThatWaitsAboveAQuotaDelaysOthersForALimitedTime(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		parent := n.wantWorkflows(1)[0]
		n.wantAnswer(parent, appending(0, "", tenKB), "+SAVED")
		n.Server.SetQuotas(maxFile(5000))
		n.PublishJob("s.a", jsapi.HdrJobParent, parent.Reply, hdrBatch, "b")
		n.confirm(parent, appending(1, "", tenKB)+"+WAIT b", "")
		child := n.WantJobs(2)[0]
		pass(2 * time.Second)
		n.WantError(n.sendSignal(2, "go", "v"), jsapi.CodeAccountResourcesExceeded, "raise the limit")
		n.WantError(n.sendMessage(2, "chat", "id", "v"), jsapi.CodeAccountResourcesExceeded, "raise the limit")
		refusal := "-ERR quota" + n.wantAnswer(child, "+RESTART {}\n"+tenKB, "-ERR quota")
		n.replyWith(child, "+SNOOZE 1h", refusal, saving("c")...)
		n.wantAnswers(n.SendReplies("W", child.Reply, ingresstest.Lines(saving("c")...), "+WPI"), "-ERR again")
		n.replyWith(child, "+WPI", "", saving("")...)
		pass(time.Second)
		n.replyWith(child, "+WPI", "", saving("c")...)
		n.confirm(child, "+ACK", "")
		if info := n.jobCall("INFO", m{"seq": 2}); info.State != jsapi.JobDone {
			t.Errorf("the child's record is %+v", info)
		}
		parent = n.wantWorkflows(1)[0]
		n.PublishJob("s.a", jsapi.HdrJobParent, parent.Reply)
		n.confirm(parent, appending(2, "", tenKB)+"+TERM", "")
		n.wantAnswer(n.WantJobs(3)[0], appending(0, "", "a"), "-ERR quota") // the dead letter keeps the space
	})
}

func TestStateFromBeforeTheUpgradeIsCountedAndItsJobsFinish(t *testing.T) {
	t.Parallel()
	const count = 140 // more rows than one step reads
	var level atomic.Int64
	level.Store(leader.JobSafetyLevel)
	cfg := Config{Quotas: maxFile(100_000), FeatureLevel: func() int { return int(level.Load()) }}
	withHistory(t, cfg, nil, func(t *testing.T, n *node) {
		for i := range count + 1 {
			n.PublishJob("s.a")
			n.replyWith(n.Fetch(1)[0], []string{"+SNOOZE 70s", "+TERM"}[i/count], "", saving(tenKB)...)
		}
		n.wantLetterRows(1)
		level.Store(leader.LostWorkerLevel)
		n.Replan(func() { n.sendSignal(count, "go", "v") })
		pass(80 * time.Second)
		n.FailOver()
		if n.wantQuotaFull(); n.savedBytes() < (count+1)*10_000 {
			t.Fatalf("%d bytes are counted", n.savedBytes())
		}
		running := n.Fetch(count)
		for _, body := range []string{"+WPI", "+ACK"} {
			for _, job := range running {
				n.replyWith(job, body, "", saving(checkpointOf(job)+body)...)
			}
		}
		if saved := n.savedBytes(); saved > 11_000 {
			t.Fatalf("%d bytes are counted for one dead letter", saved)
		}
	})
}
