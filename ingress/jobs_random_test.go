package ingress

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
	link := w.n.hub.link
	link.mu.Lock()
	news := slices.Clone(link.sent[w.seen:])
	link.mu.Unlock()
	w.seen += len(news)
	for _, s := range news {
		var ack jsapi.PubAck
		if subject := w.asked[s.to]; subject != "" && json.Unmarshal([]byte(s.body), &ack) == nil && ack.Seq != 0 {
			w.open[subject] = append(w.open[subject], ack.Seq)
		}
		if s.subject != "" {
			w.receive(s)
		}
	}
}

func (w *jobWorkers) receive(job sent) {
	tok, _ := jsapi.ParseAckReply(job.reply)
	tenant := 0
	for _, other := range w.running {
		if other.subject == job.subject {
			w.t.Fatalf("%s and %s hold the key %s", other.reply, job.reply, job.subject)
		}
		if other.subject[:3] == job.subject[:3] {
			tenant++
		}
	}
	overtaken := slices.ContainsFunc(w.open[job.subject], func(seq uint64) bool { return seq < tok.StreamSeq && !w.done[seq] })
	if tenant >= 2 || overtaken || tok.StreamSeq < w.last[job.subject] || tok.ConsumerSeq <= w.fence {
		w.t.Fatalf("%s on %s: its tenant runs %d, the key has %v and ran %d, the last delivery was %d",
			job.reply, job.subject, tenant, w.open[job.subject], w.last[job.subject], w.fence)
	}
	w.running, w.last[job.subject], w.fence = append(w.running, job), tok.StreamSeq, tok.ConsumerSeq
}

func (w *jobWorkers) finish(payload string) {
	i := w.rng.IntN(len(w.running))
	job := w.running[i]
	w.running = slices.Delete(w.running, i, i+1)
	tok, _ := jsapi.ParseAckReply(job.reply)
	if payload == "+ACK" {
		w.done[tok.StreamSeq] = true
	}
	if !w.history {
		w.n.ack(job.reply, payload)
		return
	}
	own := fmt.Sprint("job ", tok.StreamSeq)
	if progress := progressOf(job); progress != "" && progress != own {
		w.t.Fatalf("%s has the progress %q", job.reply, progress)
	}
	w.n.send(job.reply, header(jsapi.HdrJobProgress, own), payload+" "+own)
}

// checkRecords checks that each job of a drained queue has one record with its own result, errors and progress.
func (w *jobWorkers) checkRecords() {
	count, ids := map[uint64]int{}, map[string]bool{}
	records := w.n.records()
	for i := range records {
		info := &records[i]
		own := fmt.Sprint("job ", info.Seq)
		foreign := slices.ContainsFunc(info.Errors, func(e jsapi.JobError) bool { return e.Reason == "nak" && e.Text != own })
		if count[info.Seq]++; count[info.Seq] > 1 || ids[info.ID] || foreign || info.Progress != "" && info.Progress != own ||
			(info.State == jsapi.JobDone) != (string(info.Result) == own) {
			w.t.Errorf("record %d of its job: %+v", count[info.Seq], info)
		}
		ids[info.ID] = true
	}
	for seq := uint64(1); seq <= w.n.state().LastSeq; seq++ {
		if count[seq] == 0 {
			w.t.Errorf("job %d has no record", seq)
		}
	}
	w.n.wantHistoryRows(2 * len(records))
	w.n.call("STREAM.PURGE.H", fmt.Sprintf(`{"seq":%d}`, len(records)/2+2))
	w.n.call("STREAM.PURGE.H", `{"filter":">"}`)
	w.n.wantHistoryRows(0)
}

func (w *jobWorkers) step() {
	n := w.n
	switch op := w.rng.IntN(100); {
	case op < 20:
		subject := fmt.Sprintf("s.%d.%d", w.rng.IntN(3), w.rng.IntN(4))
		kv := []string{jsapi.HdrJobPriority, strconv.Itoa(w.rng.IntN(3)), jsapi.HdrJobDelay, fmt.Sprint(w.rng.IntN(3)*20, "ms")}
		if w.ids++; w.history {
			kv = append(kv, jsapi.HdrJobID, strconv.Itoa(w.ids))
		}
		w.asked[n.publish(subject, header(kv...), "x")] = subject
	case op < 35:
		n.pull("W", fmt.Sprintf(`{"batch":%d,"expires":100000000,"no_wait":%v}`, 1+w.rng.IntN(3), op < 25))
	case op < 55 && len(w.running) > 0:
		w.finish("+ACK")
	case op < 60 && len(w.running) > 0:
		w.finish("-NAK")
	case op < 62 && len(w.running) > 0:
		seq := n.seqs(w.running)[0]
		w.done[seq] = true
		n.send("$JS.API.STREAM.MSG.DELETE.S", "", fmt.Sprintf(`{"seq":%d}`, seq))
	case op == 62 && w.history:
		for subject, seqs := range w.open {
			for _, seq := range seqs {
				w.done[seq] = w.done[seq] || subject[2] == '0'
			}
		}
		maps.DeleteFunc(w.asked, func(_, subject string) bool { return subject[2] == '0' })
		n.send("$JS.API.STREAM.PURGE.S", "", `{"filter":"s.0.*"}`)
	case op == 62 && w.rng.IntN(3) == 0:
		clear(w.asked)
		clear(w.open)
		n.send("$JS.API.STREAM.PURGE.S", "", "")
	case op < 70:
		pass(10 * time.Millisecond)
	case n.term.pending() == 0:
	case op < 95:
		n.term.commit()
	case op < 99:
		n.term.refuse(record.ErrRefused)
	default:
		if w.rng.IntN(2) == 0 {
			n.term.lose()
		}
		n.failOver()
		n.term.hold()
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
				if n.jobQueue(nil, metadata); history {
					n.setHistory("CREATE", nil)
				}
				n.consumer("W", m{"ack_wait": time.Minute, "metadata": m{jsapi.MetaTenantMaxRunning: "2", jsapi.MetaRetryMax: "20ms"}})
				w := &jobWorkers{
					t: t, n: n, rng: rand.New(rand.NewPCG(seed/2, 0)), history: history,
					asked: map[string]string{}, open: map[string][]uint64{}, done: map[uint64]bool{}, last: map[string]uint64{},
				}
				drain := func() {
					n.term.release()
					for range 1000 {
						for w.observe(); len(w.running) > 0; w.observe() {
							w.finish("+ACK")
						}
						if n.state().Msgs == 0 && n.consumerInfo("W").NumAckPending == 0 {
							return
						}
						pass(5 * time.Second) // the leases of lost deliveries and lost acks expire
						n.pull("W", `{"batch":100,"expires":1000000}`)
					}
					t.Fatalf("the queue does not drain: %+v", n.consumerInfo("W").Holdfast)
				}
				for range 4 {
					n.term.hold()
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
				n.wantCounts(jsapi.JobCounts{})
				n.wantJobRows(1)
				if history {
					w.checkRecords()
				}
			})
		})
	}
}
