package scenarios_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// arrival is a signal, or an unread message.
type arrival struct {
	kind, name, value string
	at                int64
}

// modelWorkflow is the model of a workflow with one open wait at most, through all its redrives.
type modelWorkflow struct {
	seq       uint64
	arguments string
	entries   []string
	arrivals  []arrival
	seen      []string
	wait      *jsapi.JobWait
	suspended bool
	run       *sent  // the delivery that holds the lease
	stale     []sent // earlier deliveries
}

func (w *modelWorkflow) stop() { w.run, w.stale = nil, append(w.stale, *w.run) }

// firstEvent returns the index of the arrival that has ended the wait, or -1, and whether the wait has ended.
func (w *modelWorkflow) firstEvent() (int, bool) {
	i := slices.IndexFunc(w.arrivals, func(a arrival) bool {
		return a.at <= w.wait.Until && (a.name == w.wait.Signals[0] || a.name == w.wait.Topics[0])
	})
	return i, i >= 0 || w.wait.Until <= time.Now().UnixMilli()
}

func (w *modelWorkflow) sleeps() bool {
	if !w.suspended {
		return false
	}
	_, ended := w.firstEvent()
	return !ended
}

// journalTrial is a stepsTrial for workflows.
type journalTrial struct {
	stepsTrial
	workflows []*modelWorkflow
}

// save sends a reply with a new entry, sometimes twice, and returns the first answer.
func (r *journalTrial) save(w *modelWorkflow, options, rest string) string {
	entry := fmt.Sprint(r.rng.Uint32(), "\t", strings.Repeat("v", []int{0, 1, 100, 100, 2000, 40 << 10}[r.rng.IntN(6)]))
	body := appending(len(w.entries), options, entry) + rest
	w.entries = append(w.entries, entry)
	send := func() string { return r.Send(w.run.Reply, "", body) }
	answer := r.ask(send)
	if strings.HasPrefix(answer, "-ERR") || (r.rng.IntN(3) == 0 && r.ask(send) != answer && rest == "") {
		r.T.Fatalf("job %d: %.80q got %q, or its repeat another answer", w.seq, body, answer)
	}
	return answer
}

func (r *journalTrial) await(w *modelWorkflow) {
	if w.wait == nil {
		w.wait = &jsapi.JobWait{
			Name: "w", Signals: []string{fmt.Sprint("signal-", r.rng.IntN(3))}, Topics: []string{fmt.Sprint("message-", r.rng.IntN(3))},
			Until: time.Now().Add(150 * time.Second).UnixMilli(),
		}
	}
	text, _ := json.Marshal(w.wait)
	answer := r.save(w, "", awaiting(string(text)))
	i, ended := w.firstEvent()
	w.suspended = !ended
	if w.suspended && answer == "" {
		w.stop()
		return
	}
	got, want, options := r.decodeEvents(answer)[0], arrival{kind: "timeout"}, ""
	if i >= 0 {
		want = w.arrivals[i]
		w.arrivals = slices.Delete(w.arrivals, i, i+1)
		options = fmt.Sprintf(`,"discard":[%q]`, got.Name)
		if want.kind == "message" {
			options = fmt.Sprintf(`,"take":[{"topic":%q,"seq":%d}]`, got.Name, got.Seq)
		}
	}
	if !ended || got.Type != want.kind || string(got.Value) != want.value {
		r.T.Fatalf("job %d got %s, want %+v", w.seq, answer, want)
	}
	r.save(w, options, "")
	w.wait = nil
}

func (r *journalTrial) work(w *modelWorkflow) {
	switch op := r.rng.IntN(10); {
	case op < 2:
		r.save(w, "", "")
	case op < 3:
		r.save(w, "", "-NAK 0s")
		w.stop()
	case op < 4:
		w.arguments = strings.Repeat(fmt.Sprint(r.rng.IntN(10)), []int{0, 5, 20 << 10}[r.rng.IntN(3)])
		r.save(w, "", "+RESTART {\"signals\":[\"signal-0\"]}\n"+w.arguments)
		w.arrivals = slices.DeleteFunc(w.arrivals, func(a arrival) bool { return a.name == "signal-0" })
		w.entries, w.wait = []string{`{"kind":"restart"}`}, nil
		w.stop()
	case op < 5:
		r.save(w, "", "+TERM")
		if w.stop(); !slices.Equal(r.inspectJournal(w.seq), w.entries) {
			r.T.Fatalf("the dead letter of job %d has another journal", w.seq)
		}
		var got jsapi.RedriveResponse
		if body := r.ask(func() string { return r.Send(redriveS, "", "") }); json.Unmarshal([]byte(body), &got) != nil {
			r.T.Fatal(body)
		}
		w.seq, w.entries, w.stale = got.FirstSeq, append(w.entries, `{"kind":"redrive"}`), nil
	default:
		r.await(w)
	}
}

func (r *journalTrial) sendEvent(w *modelWorkflow) {
	a := arrival{kind: []string{"signal", "message"}[r.rng.IntN(2)], value: fmt.Sprint(r.rng.IntN(20)), at: time.Now().UnixMilli()}
	a.name = fmt.Sprint(a.kind, "-", r.rng.IntN(3))
	duplicate := slices.ContainsFunc(w.arrivals, func(b arrival) bool { return b.name == a.name })
	send := func() string { return r.sendSignal(w.seq, a.name, a.value) }
	if a.kind == "message" {
		duplicate, w.seen = slices.Contains(w.seen, a.value), append(w.seen, a.value)
		send = func() string { return r.sendMessage(w.seq, a.name, a.value, a.value) }
	}
	var got jsapi.JobSignalResponse
	if body := r.ask(send); json.Unmarshal([]byte(body), &got) != nil || got.Error != nil || got.Duplicate != duplicate {
		r.T.Fatalf("job %d: %+v got %.300s", w.seq, a, body)
	}
	if !duplicate {
		w.arrivals = append(w.arrivals, a)
	}
}

// interrupt changes a suspension as an operator or a busy handler does.
func (r *journalTrial) interrupt(w *modelWorkflow) {
	switch r.rng.IntN(3) {
	case 0:
		at := time.Now().Add(30 * time.Second)
		r.jobCall("RUN", m{"seq": w.seq, "at": at, "wait_name": "w"})
		w.wait.Until = at.UnixMilli()
		w.entries = append(w.entries, fmt.Sprintf(`{"kind":"wake","name":"w","until":%d}`, w.wait.Until))
	case 1:
		r.ask(func() string { return r.sendJobCall("FORGET", fmt.Sprintf(`{"seq":%d,"step":"s"}`, w.seq)) })
		w.entries, w.suspended = append(w.entries, `{"kind":"forget","name":"s"}`), false
	default:
		for _, run := range append(w.stale, w.stale[len(w.stale)-1]) { // only the last run counts, and only once
			r.confirm(run, "+WAKE 70", "")
		}
		w.entries, w.suspended = append(w.entries, `{"kind":"busy","ms":70}`), false
	}
}

func (r *journalTrial) step() {
	w := r.workflows[r.rng.IntN(len(r.workflows))]
	switch op := r.rng.IntN(100); {
	case op < 3:
		pass(time.Millisecond) // an election takes time, which orders the arrivals around it
		r.FailOver()
	case op < 6:
		must[jsapi.SuccessResponse](r.node, "CONSUMER.DELETE.S.W", nil)
		for _, w := range r.workflows {
			if w.run != nil {
				w.stop()
			}
		}
		r.sendEvent(w)
		r.createConsumer()
	case op < 10:
		pass(time.Minute)
	case op < 35:
		r.sendEvent(w)
	case op < 42 && len(w.stale) > 0:
		rest := []string{"", "+ACK", "+RESTART {}\n", awaiting(`{"name":"w"}`)}[r.rng.IntN(4)]
		r.confirm(w.stale[r.rng.IntN(len(w.stale))], appending(len(w.entries), "", "stale")+rest, jsapi.ReplyErrLeaseLost)
	case w.run != nil:
		r.work(w)
	case op < 65:
		r.interrupt(w)
	}
}

// check runs the jobs that are due, and compares their deliveries and all infos with the model.
func (r *journalTrial) check() {
	r.savedBytes()
	delivered := r.fetchWorkflows()
	for _, w := range r.workflows {
		i := slices.Index(r.Seqs(delivered), w.seq)
		if due := w.run == nil && !w.sleeps(); due != (i >= 0) {
			r.T.Fatalf("job %d is due: %v, but the deliveries are %v", w.seq, due, r.Seqs(delivered))
		} else if due {
			w.run, w.suspended = &delivered[i], false
			if r.wantJournal(*w.run, w.entries...); w.run.Body != w.arguments {
				r.T.Fatalf("job %d was delivered with the arguments %.20q", w.seq, w.run.Body)
			}
		}
		info := r.jobCall("INFO", m{"seq": w.seq})
		arrivals := len(info.Signals)
		for _, unread := range info.Unread {
			arrivals += unread
		}
		wrongDue := w.suspended && info.Due.UnixMilli() != w.wait.Until
		if arrivals != len(w.arrivals) || (info.Waits != nil) != w.suspended || info.Size != len(w.arguments) ||
			!strings.HasPrefix(w.arguments, string(info.Data)) || wrongDue {
			r.T.Fatalf("job %d has %v and waits for %+v, but its info is %+v", w.seq, w.arrivals, w.wait, info)
		}
	}
}

func TestJournalsMailboxesAndWaitsFollowTheirModel(t *testing.T) {
	t.Parallel()
	seeds := uint64(3)
	if os.Getenv("SOAK") != "" {
		seeds = 100
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				r := &journalTrial{stepsTrial: stepsTrial{node: n, rng: rand.New(rand.NewPCG(seed, 3))}}
				r.createConsumer()
				for seq := range uint64(3) {
					n.Publish("s.a", "", "first")
					r.workflows = append(r.workflows, &modelWorkflow{seq: seq + 1, arguments: "first"})
				}
				for range 250 {
					r.check()
					r.step()
				}
				for _, w := range r.workflows {
					if !slices.Equal(n.inspectJournal(w.seq), w.entries) || n.jobCall("CANCEL", m{"seq": w.seq}).Size != len(w.arguments) {
						t.Errorf("the info of job %d has another journal, or its record other arguments", w.seq)
					}
					if w.run != nil {
						n.confirm(*w.run, "+ACK", "")
					}
				}
				n.wantLetterRows(0)
				n.wantJobRows(1)
			})
		})
	}
}
