package scenarios_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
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
		body := o.n.Reply(inbox).Body
		if json.Unmarshal([]byte(body), &got) != nil || (got.JobInfo == nil) == (got.Error == nil) {
			o.t.Fatalf("answered %s", body)
		}
		if got.JobInfo == nil || !got.State.Final() {
			continue
		}
		ended++
		if !o.done[got.Seq] || got.State == jsapi.JobDead {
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
				n.CreateJobQueue(nil, m{jsapi.MetaKeyFrom: "subject", jsapi.MetaTenantToken: "2"})
				n.CreateConsumer("W", m{"ack_wait": time.Minute, "metadata": m{jsapi.MetaTenantMaxRunning: "2", jsapi.MetaRetryMax: "20ms"}})
				o := &jobOperator{jobWorkers: &jobWorkers{
					t: t, n: n, rng: rand.New(rand.NewPCG(seed, 1)),
					asked: map[string]string{}, open: map[string][]uint64{}, done: map[uint64]bool{}, last: map[string]uint64{},
				}}
				n.Term.Hold()
				for i := range 800 {
					if o.jobWorkers.step(); i%3 == 0 {
						o.observe()
						o.step()
					}
					o.observe()
				}
				n.Term.Release()
				for rounds := 0; n.StreamState().Msgs > 0 || n.ConsumerInfo("W").NumAckPending > 0; rounds++ {
					if rounds == 1000 {
						t.Fatalf("the queue does not drain: %+v", n.ConsumerInfo("W").Holdfast)
					}
					n.Pull("W", `{"batch":100,"expires":1000000}`)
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

// jobWorkers are the publishers and workers of a queue whose subjects are s.<tenant>.<key>.
type jobWorkers struct {
	t       *testing.T
	n       *node
	rng     *rand.Rand
	seen    int                 // of what the link has sent
	asked   map[string]string   // the subject of each publish, by inbox
	open    map[string][]uint64 // the stored jobs that were not acked or deleted, by subject
	done    map[uint64]bool
	last    map[string]uint64 // the job delivered last, by subject
	running []sent
	fence   uint64 // the last consumer sequence

	history bool // jobs have IDs, results, errors and progress
	ids     int
}

// observe checks what the node has sent since the last call.
func (w *jobWorkers) observe() {
	link := w.n.Hub.Leaf
	link.Mu.Lock()
	news := slices.Clone(link.Messages[w.seen:])
	link.Mu.Unlock()
	w.seen += len(news)
	for _, s := range news {
		var ack jsapi.PubAck
		if subject := w.asked[s.To]; subject != "" && json.Unmarshal([]byte(s.Body), &ack) == nil && ack.Seq != 0 {
			w.open[subject] = append(w.open[subject], ack.Seq)
		}
		if s.Subject != "" {
			w.receive(s)
		}
	}
}

func (w *jobWorkers) receive(job sent) {
	tok, _ := jsapi.ParseAckReply(job.Reply)
	tenant := 0
	for _, other := range w.running {
		if other.Subject == job.Subject {
			w.t.Fatalf("%s and %s hold the key %s", other.Reply, job.Reply, job.Subject)
		}
		if other.Subject[:3] == job.Subject[:3] {
			tenant++
		}
	}
	overtaken := slices.ContainsFunc(w.open[job.Subject], func(seq uint64) bool { return seq < tok.StreamSeq && !w.done[seq] })
	if tenant >= 2 || overtaken || tok.StreamSeq < w.last[job.Subject] || tok.ConsumerSeq <= w.fence {
		w.t.Fatalf("%s on %s: its tenant runs %d, the key has %v and ran %d, the last delivery was %d",
			job.Reply, job.Subject, tenant, w.open[job.Subject], w.last[job.Subject], w.fence)
	}
	w.running, w.last[job.Subject], w.fence = append(w.running, job), tok.StreamSeq, tok.ConsumerSeq
}

func (w *jobWorkers) finish(payload string) {
	i := w.rng.IntN(len(w.running))
	job := w.running[i]
	w.running = slices.Delete(w.running, i, i+1)
	tok, _ := jsapi.ParseAckReply(job.Reply)
	if payload == "+ACK" {
		w.done[tok.StreamSeq] = true
	}
	if !w.history {
		w.n.Ack(job.Reply, payload)
		return
	}
	own := fmt.Sprint("job ", tok.StreamSeq)
	if progress := progressOf(job); progress != "" && progress != own {
		w.t.Fatalf("%s has the progress %q", job.Reply, progress)
	}
	w.n.Send(job.Reply, header(jsapi.HdrJobProgress, own), payload+" "+own)
}

// checkRecords checks that each job of a drained queue has one record with its own result, errors and progress.
func (w *jobWorkers) checkRecords() {
	count, ids := map[uint64]int{}, map[string]bool{}
	records := w.n.records()
	for i := range records {
		info := &records[i]
		own := fmt.Sprint("job ", info.Seq)
		foreign := slices.ContainsFunc(info.Errors, func(e jsapi.JobError) bool { return e.Reason == "nak" && e.Text != own })
		count[info.Seq]++
		foreignProgress := info.Progress != "" && info.Progress != own
		if count[info.Seq] > 1 || ids[info.ID] || foreign || foreignProgress ||
			(info.State == jsapi.JobDone) != (string(info.Result) == own) {
			w.t.Errorf("record %d of its job: %+v", count[info.Seq], info)
		}
		ids[info.ID] = true
	}
	for seq := uint64(1); seq <= w.n.StreamState().LastSeq; seq++ {
		if count[seq] == 0 {
			w.t.Errorf("job %d has no record", seq)
		}
	}
	w.n.wantHistoryRows(2 * len(records))
	w.n.Call("STREAM.PURGE.H", fmt.Sprintf(`{"seq":%d}`, len(records)/2+2))
	w.n.Call("STREAM.PURGE.H", `{"filter":">"}`)
	w.n.wantHistoryRows(0)
}

func (w *jobWorkers) step() {
	n := w.n
	switch op := w.rng.IntN(100); {
	case op < 20:
		subject := fmt.Sprintf("s.%d.%d", w.rng.IntN(3), w.rng.IntN(4))
		kv := []string{jsapi.HdrJobPriority, strconv.Itoa(w.rng.IntN(3)), jsapi.HdrJobDelay, fmt.Sprint(w.rng.IntN(3)*20, "ms")}
		w.ids++
		if w.history {
			kv = append(kv, jsapi.HdrJobID, strconv.Itoa(w.ids))
		}
		w.asked[n.Publish(subject, header(kv...), "x")] = subject
	case op < 35:
		n.Pull("W", fmt.Sprintf(`{"batch":%d,"expires":100000000,"no_wait":%v}`, 1+w.rng.IntN(3), op < 25))
	case op < 55 && len(w.running) > 0:
		w.finish("+ACK")
	case op < 60 && len(w.running) > 0:
		w.finish("-NAK")
	case op < 62 && len(w.running) > 0:
		seq := n.Seqs(w.running)[0]
		w.done[seq] = true
		n.Send("$JS.API.STREAM.MSG.DELETE.S", "", fmt.Sprintf(`{"seq":%d}`, seq))
	case op == 62 && w.history:
		for subject, seqs := range w.open {
			for _, seq := range seqs {
				w.done[seq] = w.done[seq] || subject[2] == '0'
			}
		}
		maps.DeleteFunc(w.asked, func(_, subject string) bool { return subject[2] == '0' })
		n.Send("$JS.API.STREAM.PURGE.S", "", `{"filter":"s.0.*"}`)
	case op == 62 && w.rng.IntN(3) == 0:
		clear(w.asked)
		clear(w.open)
		n.Send("$JS.API.STREAM.PURGE.S", "", "")
	case op < 70:
		pass(10 * time.Millisecond)
	case n.Term.Pending() == 0:
	case op < 95:
		n.Term.Commit()
	case op < 99:
		n.Term.Reject(record.ErrRefused)
	default:
		if w.rng.IntN(2) == 0 {
			n.Term.Lose()
		}
		n.FailOver()
		n.Term.Hold()
	}
}

func TestKeysAndCapsHoldThroughRebuildsAndFailovers(t *testing.T) {
	t.Parallel()
	seeds := uint64(6)
	if os.Getenv("SOAK") != "" {
		seeds = 200
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				metadata, history := m{jsapi.MetaKeyFrom: "subject", jsapi.MetaTenantToken: "2"}, seed%2 == 1
				if history {
					metadata[jsapi.MetaHistory] = "H"
				}
				if n.CreateJobQueue(nil, metadata); history {
					n.setHistory("CREATE", nil)
				}
				n.CreateConsumer("W", m{"ack_wait": time.Minute, "metadata": m{jsapi.MetaTenantMaxRunning: "2", jsapi.MetaRetryMax: "20ms"}})
				w := &jobWorkers{
					t: t, n: n, rng: rand.New(rand.NewPCG(seed/2, 0)), history: history,
					asked: map[string]string{}, open: map[string][]uint64{}, done: map[uint64]bool{}, last: map[string]uint64{},
				}
				drain := func() {
					n.Term.Release()
					for range 1000 {
						for w.observe(); len(w.running) > 0; w.observe() {
							w.finish("+ACK")
						}
						if n.StreamState().Msgs == 0 && n.ConsumerInfo("W").NumAckPending == 0 {
							return
						}
						pass(5 * time.Second) // the leases of lost deliveries and lost acks expire
						n.Pull("W", `{"batch":100,"expires":1000000}`)
					}
					t.Fatalf("the queue does not drain: %+v", n.ConsumerInfo("W").Holdfast)
				}
				for range 4 {
					n.Term.Hold()
					for range 300 {
						w.step()
						w.observe()
					}
					drain()
				}
				for subject, seqs := range w.open {
					if i := slices.IndexFunc(seqs, func(seq uint64) bool { return !w.done[seq] }); i >= 0 {
						t.Errorf("job %d on %s was lost", seqs[i], subject)
					}
				}
				n.WantCounts(jsapi.JobCounts{})
				n.wantJobRows(1)
				if history {
					w.checkRecords()
				}
			})
		})
	}
}
