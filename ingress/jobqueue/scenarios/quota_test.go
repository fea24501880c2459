package scenarios_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/storage"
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
			case kind == rowkind.JournalState:
				journals = journal.SizeIn(value)
			case kind > rowkind.JournalState && kind < 176:
				journalRows += 2 * size
				if kind == rowkind.JournalHead+1 {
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

// The bounds of docs/reference/quotas.md.
const (
	reserve      = 512 << 10
	bytesPerHour = 4 << 10 * 3600
)

var twoHundredKB = strings.Repeat(tenKB, 20)

// No time passes here, so only the end of a job can let another one continue.
func TestWorkflowsThatOutgrowAQuotaTogetherAllFinish(t *testing.T) {
	t.Parallel()
	const limit, count, steps, size = 1_000_000, 12, 6, 100_000
	entry := twoHundredKB[:size]
	withHistory(t, Config{Quotas: maxFile(limit)}, nil, func(t *testing.T, n *node) {
		for range count {
			n.PublishJob("s.a")
		}
		running, at, rng := n.Fetch(count), map[string]int{}, rand.New(rand.NewPCG(1, 1))
		for tries := 0; len(running) > 0; tries++ {
			i := rng.IntN(len(running))
			job := running[i]
			if at[job.Reply] == steps {
				n.confirm(job, appending(steps, "", entry)+"+ACK", "")
				running = slices.Delete(running, i, i+1)
			} else if got := n.wantAnswer(job, appending(at[job.Reply], "", entry), ""); strings.HasPrefix(got, "+SAVED") {
				at[job.Reply]++
			} else if !strings.HasPrefix(got, "-ERR quota: max_file of 1000000 bytes") {
				t.Fatalf("an append got %q", got)
			}
			if saved := n.savedBytes(); saved > limit+limit/8+2*reserve+steps*(size+100) || tries == 1000 {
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
		n.Server.SetQuotas(maxFile(50_000))
		n.PublishJob("s.b", jsapi.HdrJobParent, parent.Reply, hdrBatch, "b")
		n.confirm(parent, appending(1, "", twoHundredKB, twoHundredKB)+"+WAIT b", "") // it takes the turn for 98 s
		pass(96 * time.Second)
		child, large := n.WantJobs(2)[0], strings.Repeat("c", jsapi.MaxJobCheckpoint)
		refusal := "-ERR quota" + n.wantAnswer(child, "+RESTART {}\n"+large, "-ERR quota")
		n.replyWith(child, "+SNOOZE 1h", refusal, saving(large)...)
		n.wantAnswers(n.SendReplies("W", child.Reply, ingresstest.Lines(saving(large)...), "+WPI"), "-ERR again")
		n.replyWith(child, "+WPI", "", saving("")...)
		pass(2 * time.Second)
		n.replyWith(child, "+WPI", "", saving(large)...)
		n.confirm(child, "+ACK", "")
		if info := n.jobCall("INFO", m{"seq": 2}); info.State != jsapi.JobDone {
			t.Errorf("the child's record is %+v", info)
		}
		parent = n.wantWorkflows(1)[0]
		n.PublishJob("s.c", jsapi.HdrJobParent, parent.Reply)
		n.confirm(parent, appending(3, "", twoHundredKB, twoHundredKB)+"+TERM", "")
		n.replyWith(n.WantJobs(3)[0], "+WPI", refusal, saving(large)...) // the dead letter keeps the space
	})
}

// approvalWorker has ten slots for workflows that save 200 kB, await a signal, save that, and finish. As in the libraries,
// a job keeps its slot while it repeats a save.
type approvalWorker struct {
	n       *node
	running []sent
	waiting map[uint64]bool
	done    int
}

func (w *approvalWorker) runFor(seconds int) {
	n := w.n
	for range seconds {
		for progress := true; progress; {
			if free := 10 - len(w.running); free > 0 {
				pull := fmt.Sprintf(`{"batch":%d,"no_wait":true,"holdfast_workflows":true}`, free)
				w.running = append(w.running, n.Deliveries(n.Pull("W", pull))...)
			}
			before := len(w.running)
			w.running = slices.DeleteFunc(w.running, w.advance)
			progress = len(w.running) < before
		}
		pass(time.Second)
	}
}

// advance reports whether a job has freed its slot.
func (w *approvalWorker) advance(job sent) bool {
	n := w.n
	seq := n.Seqs([]sent{job})[0]
	if !w.waiting[seq] {
		answer := n.wantAnswer(job, appending(0, "", twoHundredKB)+awaiting(`{"name":"w","signals":["ok"]}`), "")
		if strings.HasPrefix(answer, "-ERR quota") {
			n.confirm(job, "+WPI", "")
			return false
		}
		w.waiting[seq] = true
		if answer == "" {
			return true
		}
	}
	n.wantAnswer(job, appending(1, "", "approved"), "+SAVED")
	n.confirm(job, "+ACK", "")
	w.done++
	return true
}

func (n *node) isAdmitted(inbox string) bool {
	n.T.Helper()
	body := n.Reply(inbox).Body
	if strings.Contains(body, `"error"`) && !strings.Contains(body, `"err_code":10002`) {
		n.T.Fatalf("got %s", body)
	}
	return !strings.Contains(body, `"error"`)
}

func TestAtAFullQuotaApprovedWorkflowsGetTheSlots(t *testing.T) {
	t.Parallel()
	const count = 40
	withHistory(t, Config{Quotas: maxFile(4_000_000)}, nil, func(t *testing.T, n *node) {
		for range count {
			n.PublishJob("s.order")
		}
		n.PublishJob("s.plain")
		w := &approvalWorker{n: n, waiting: map[uint64]bool{}}
		for len(w.running) < 10 { // the first jobs save freely
			w.running = n.Deliveries(n.Pull("W", `{"batch":10,"no_wait":true,"holdfast_workflows":true}`))
			if len(w.waiting) < 20 {
				w.running = slices.DeleteFunc(w.running, w.advance)
			}
		}
		w.running = slices.DeleteFunc(w.running, w.advance)
		n.confirm(n.wantWorkflows(count + 1)[0], "+ACK", "") // a task that saves nothing passes the new workflows
		w.runFor(3)
		if n.wantQuotaFull(); len(w.running) == 0 || len(w.running) == 10 {
			t.Fatalf("%d saves wait, want some, and a free slot", len(w.running))
		}
		for seq := range uint64(count) {
			if !n.isAdmitted(n.sendSignal(seq+1, "ok", "true")) {
				t.Fatalf("the approval of job %d was rejected", seq+1)
			}
		}
		if w.runFor(3); w.done != count {
			t.Fatalf("%d of %d workflows are done", w.done, count)
		}
	})
}

func TestAtAFullQuotaSendersStayWithinTheBound(t *testing.T) {
	t.Parallel()
	const limit, count = 1_000_000, 60
	value := twoHundredKB[:16<<10]
	for name, send := range map[string]func(n *node, seq uint64, i int) string{
		"awaited signals":  func(n *node, seq uint64, _ int) string { return n.sendSignal(seq, "ok", value) },
		"other signals":    func(n *node, seq uint64, i int) string { return n.sendSignal(seq, fmt.Sprint("s", i), value) },
		"awaited messages": func(n *node, seq uint64, i int) string { return n.sendMessage(seq, "chat", fmt.Sprint(i), value) },
		"other messages":   func(n *node, seq uint64, i int) string { return n.sendMessage(seq, "spam", fmt.Sprint(i), value) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{Quotas: maxFile(limit)}, nil, func(t *testing.T, n *node) {
				for range count + 2 {
					n.PublishJob("s.a")
				}
				running := n.fetchWorkflows()
				for _, job := range running[:count+1] {
					n.confirm(job, appending(0, "", "a")+awaiting(`{"name":"w","signals":["ok"],"topics":["chat"]}`), "")
				}
				n.replyWith(running[count+1], "+SIGNAL ok forever", "", saving("c")...)
				for i := 0; n.savedBytes() < limit+limit/8; i++ {
					n.Reply(n.sendMessage(1, "fill", fmt.Sprint("fill", i), value))
				}
				// The rounds are a minute apart, so that the rate matters.
				for round := range 4 {
					rejected := 0
					for seq := range uint64(count) {
						if !n.isAdmitted(send(n, seq+1, round)) {
							rejected++
						}
					}
					bound := limit + limit/8 + 2*reserve + round*bytesPerHour/60
					neverRejected := round == 0 && rejected == 0 && name[0] == 'o'
					if saved := n.savedBytes(); saved > uint64(bound) || neverRejected {
						t.Fatalf("round %d: %d bytes are saved, and %d were rejected; the bound is %d", round, saved, rejected, bound)
					}
					pass(time.Minute)
				}
				for size := len(value); size > 0; { // uses up the reserve for other events
					if !n.isAdmitted(n.sendMessage(2, "spam", "", value[:size])) {
						size /= 2
					}
				}
				for seq := uint64(count + 1); seq <= count+2; seq++ {
					if n.isAdmitted(n.sendSignal(seq, "other", "true")) || !n.isAdmitted(n.sendSignal(seq, "ok", "true")) {
						t.Errorf("job %d must receive only the signal that it awaits", seq)
					}
				}
			})
		})
	}
}

func TestAtAFullQuotaChildrenAndCeleryResultsStayWithinTheBound(t *testing.T) {
	t.Parallel()
	const limit = 160_000
	withHistory(t, Config{Quotas: maxFile(limit)}, nil, func(t *testing.T, n *node) {
		n.Call("STREAM.CREATE.R", `{"name":"R","subjects":["_CELERY_RESULTS.R.data.>","plain"]}`)
		n.PublishJob("s.a")
		parent := n.WantJobs(1)[0]
		for _, c := range []struct {
			what, subject, header string
			size                  int
			bound                 uint64
		}{
			{"jobs", "s.a", "", 1000, limit},
			{"the header outside a job queue", "plain", header("X-Holdfast-Follow-Up", "true"), 1000, limit},
			{"children", "s.a", header(jsapi.HdrJobParent, parent.Reply), 10_000, limit + limit/8},
			{"large results", "_CELERY_RESULTS.R.data.a", "", 5000, limit + limit/8},
			{"follow-ups", "s.a", header("X-Holdfast-Follow-Up", "true"), 500, limit + limit/8},
			{"small results", "_CELERY_RESULTS.R.data.a", "", 4000, limit + limit/4},
		} {
			for admitted := true; admitted; {
				admitted = n.isAdmitted(n.Publish(c.subject, c.header, twoHundredKB[:c.size]))
				used := must[jsapi.AccountInfoResponse](n, "INFO", nil).Store
				rejectedEarly := !admitted && used+uint64(c.size)+200 < c.bound
				if used > c.bound || rejectedEarly {
					t.Fatalf("%s: the account uses %d bytes, want just below %d", c.what, used, c.bound)
				}
			}
		}
	})
}

func TestAWorkflowEndsAlthoughProducersKeepAQuotaFull(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{Quotas: maxFile(100_000)}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		parent := n.wantWorkflows(1)[0]
		n.Call("STREAM.CREATE.P", `{"name":"P","subjects":["p"]}`)
		for size := 10_000; size > 0; {
			if !n.isAdmitted(n.Publish("p", "", tenKB[:size])) {
				size /= 2
			}
		}
		for range 2 {
			n.PublishJob("s.a", jsapi.HdrJobParent, parent.Reply, hdrBatch, "b")
		}
		n.confirm(parent, appending(0, "", "a")+"+WAIT b", "")
		children := n.WantJobs(2, 3)
		n.confirm(children[0], "+TERM", "")
		n.confirm(children[1], "+ACK", "")
		n.confirm(n.wantWorkflows(1)[0], "+ACK shipped", "")
		if info := n.jobCall("INFO", m{"seq": 1}); string(info.Result) != "shipped" {
			t.Errorf("the parent's record is %+v", info)
		}
	})
}

func TestStateFromBeforeTheUpgradeIsCountedAndItsJobsFinish(t *testing.T) {
	t.Parallel()
	const count = 140 // more rows than one step reads
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		for i := range count + 1 {
			n.PublishJob("s.a")
			n.replyWith(n.Fetch(1)[0], []string{"+SNOOZE 70s", "+TERM"}[i/count], "", saving(tenKB)...)
		}
		n.EditStore(func(b *storage.Batch) { // release 0.4.0 did not count saved state
			for _, name := range []string{"S", "D"} {
				row, _ := n.Directory().Row("A", name)
				b.DeleteJobRow(row.ID, []byte{0, 0, 0, 0, rowkind.SavedSize})
			}
			n.Server.SetQuotas(maxFile(100_000))
		})
		n.Replan(func() { n.sendSignal(count, "go", "v") })
		n.Call("STREAM.PURGE.D", `{"keep":1}`) // a stream is counted once it is loaded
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

func TestJobInfoNamesTheQuotaThatSavesWaitFor(t *testing.T) {
	t.Parallel()
	const named = "max_file of 300000 bytes is used up"
	withHistory(t, Config{Quotas: maxFile(300_000)}, nil, func(t *testing.T, n *node) {
		wantHeld := func(seq uint64, state jsapi.JobState, by jsapi.JobHold, quota string) {
			t.Helper()
			got := n.wantHeld(seq, state, by).Quota
			if !strings.HasPrefix(got, quota) || (got == "") != (quota == "") {
				t.Fatalf("job %d names the quota %q, want %q", seq, got, quota)
			}
		}
		n.Burst(4, func(int) (string, string) { return "s.large", "" })
		n.PublishJob("s.large", jsapi.HdrJobDelay, "500ms")
		n.PublishJob("s.plain")
		running, save := n.Fetch(3), appending(0, "", twoHundredKB, twoHundredKB)
		wantHeld(6, jsapi.JobReady, jsapi.HeldByBacklog, "")
		n.wantAnswer(running[0], save, "+SAVED") // it gets the permit
		n.wantAnswer(running[1], save, "-ERR quota")
		wantHeld(6, jsapi.JobReady, jsapi.HeldByBacklog, "") // most slots are really busy
		n.wantAnswer(running[2], save, "-ERR quota")
		wantHeld(6, jsapi.JobReady, jsapi.HeldByQuota, named)
		wantHeld(1, jsapi.JobRunning, "", "")
		wantHeld(2, jsapi.JobRunning, "", named)

		n.wantAnswer(running[0], appending(2, "", twoHundredKB, twoHundredKB), "+SAVED")
		n.confirm(n.WantJobs(6)[0], "+ACK", "")
		wantHeld(4, jsapi.JobDelayed, jsapi.HeldByQuota, named)
		wantHeld(5, jsapi.JobDelayed, jsapi.HeldByTime, "")

		n.confirm(running[0], "+ACK", "")
		n.confirm(running[1], save+"+ACK", "")
		n.wantAnswer(running[2], save, "+SAVED")
		wantHeld(3, jsapi.JobRunning, "", "")
		pass(2 * time.Second)
		wantHeld(4, jsapi.JobReady, jsapi.HeldByBacklog, "")
	})
}
