package scenarios_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// steppedJob is the model of a job, through all its redrives.
type steppedJob struct {
	first, seq uint64
	checkpoint string
	signals    map[string]string
	awaited    string
	due        time.Time
	run        *sent  // the delivery that holds the lease
	stale      []sent // earlier deliveries
	dead       bool
}

// stepsTrial changes jobs at random, and compares the queue with the model after each change.
type stepsTrial struct {
	*node

	rng   *rand.Rand
	model []*steppedJob
}

func (r *stepsTrial) createConsumer() { r.CreateConsumer("W", m{"ack_wait": 1000 * time.Hour}) }

// ask returns the answer to a request. Sometimes the plan is rebuilt meanwhile.
func (r *stepsTrial) ask(send func() string) string {
	var inbox string
	if r.rng.IntN(4) > 0 {
		inbox = send()
	} else {
		r.Term.Hold()
		inbox = send()
		if r.Term.Pending() > 0 {
			r.Replan(func() {})
		}
		r.Term.Release()
	}
	return r.Reply(inbox).Body
}

// reply sends a reply of the lease's holder, usually with a new checkpoint.
func (r *stepsTrial) reply(j *steppedJob, body, want string) {
	var kv []string
	if r.rng.IntN(3) > 0 {
		grown := j.checkpoint + strings.Repeat(fmt.Sprint(r.rng.IntN(10)), []int{1, 100, 16 << 10}[r.rng.IntN(3)])
		j.checkpoint = []string{grown, grown, grown, "", grown[:min(len(grown), 16<<10)], grown[len(grown)/2:]}[r.rng.IntN(6)]
		kv = saving(j.checkpoint)
	}
	if got := r.ask(func() string { return r.Send(j.run.Reply, header(kv...), body) }); got != want {
		r.T.Fatalf("job %d: %s got %q, want %q", j.seq, body, got, want)
	}
}

func (j *steppedJob) stop(awaited string, wait time.Duration) {
	j.run, j.stale, j.awaited, j.due = nil, append(j.stale, *j.run), awaited, time.Now().Add(wait)
}

func (r *stepsTrial) work(j *steppedJob, name string) {
	value, signalled := j.signals[name]
	switch op := r.rng.IntN(10); {
	case op < 2:
		r.reply(j, "+WPI", "")
	case op < 3:
		r.reply(j, "-NAK 0s", "")
		j.stop("", 0)
	case op < 4:
		r.reply(j, "+TERM", "")
		j.stop("", 0)
		j.dead = true
	case op < 5:
		r.reply(j, "+SNOOZE 90s", "")
		if j.stop("", 90*time.Second); j.checkpoint == "" { // without one, a new consumer may end the sleep
			r.jobCall("RUN", m{"seq": j.seq})
			j.due = time.Now()
		}
	case signalled:
		r.reply(j, "+SIGNAL "+name+" 1h", "+VALUE "+value)
	case op < 6:
		r.reply(j, "+SIGNAL "+name+" 0s", jsapi.ReplyErrNoSignal)
	case op < 8:
		r.reply(j, "+SIGNAL "+name+" 150s", "")
		j.stop(name, 150*time.Second)
	default:
		r.reply(j, "+SIGNAL "+name+" forever", "")
		j.stop(name, 10000*time.Hour)
	}
}

func (r *stepsTrial) signal(j *steppedJob, name string) {
	value := fmt.Sprint("value ", r.rng.IntN(100))
	var got jsapi.JobSignalResponse
	body := r.ask(func() string { return r.sendSignal(j.first, name, value) })
	_, duplicate := j.signals[name]
	if json.Unmarshal([]byte(body), &got) != nil || (got.Error != nil) != j.dead || (!j.dead && got.Duplicate != duplicate) {
		r.T.Fatalf("job %d: signal %s got %.300s", j.seq, name, body)
	}
	if !j.dead && !duplicate {
		j.signals[name] = value
		if j.awaited == name && j.due.After(time.Now()) {
			j.due = time.Now()
		}
	}
}

func (r *stepsTrial) redrive(j *steppedJob) {
	req := jsapi.RedriveRequest{Seq: r.jobCall("INFO", m{"seq": j.first, "follow": true}).DeadSeq, Restart: r.rng.IntN(3) == 0}
	body, _ := json.Marshal(req)
	var got jsapi.RedriveResponse
	if err := json.Unmarshal([]byte(r.ask(func() string { return r.Send(redriveS, "", string(body)) })), &got); err != nil {
		r.T.Fatal(err)
	}
	j.seq, j.dead = got.FirstSeq, false
	if req.Restart {
		j.checkpoint, j.signals = "", map[string]string{}
	}
}

func (r *stepsTrial) replaceConsumer(j *steppedJob, name string) {
	must[jsapi.SuccessResponse](r.node, "CONSUMER.DELETE.S.W", nil)
	for _, j := range r.model {
		if j.run != nil {
			j.stop("", 0)
		}
	}
	r.signal(j, name)
	r.createConsumer()
}

func (r *stepsTrial) step() {
	j, name := r.model[r.rng.IntN(len(r.model))], fmt.Sprint("signal-", r.rng.IntN(8))
	switch op := r.rng.IntN(100); {
	case op < 3:
		r.FailOver()
	case op < 6:
		r.replaceConsumer(j, name)
	case op < 14:
		pass(time.Minute)
	case op < 24:
		r.signal(j, name)
	case op < 34 && len(j.stale) > 0:
		body := []string{"+WPI", "+SNOOZE 1h", "+SIGNAL " + name + " 1h", "-NAK", "+TERM"}[r.rng.IntN(5)]
		r.replyWith(j.stale[r.rng.IntN(len(j.stale))], body, jsapi.ReplyErrLeaseLost, saving("stale")...)
	case j.dead:
		r.redrive(j)
	case j.run != nil:
		r.work(j, name)
	case op < 45:
		r.jobCall("RUN", m{"seq": j.first, "follow": true, "delay": "30s", "wait_name": j.awaited})
		j.due = time.Now().Add(30 * time.Second)
	case op < 70 && j.awaited != "":
		r.signal(j, j.awaited)
	}
}

// check runs the jobs that are due, and compares their deliveries and all infos with the model.
func (r *stepsTrial) check() {
	r.savedBytes()
	delivered := r.Fetch(len(r.model))
	seqs := r.Seqs(delivered)
	for _, j := range r.model {
		i := slices.Index(seqs, j.seq)
		if due := !j.dead && j.run == nil && !j.due.After(time.Now()); due != (i >= 0) {
			r.T.Fatalf("job %d is due: %v, but the deliveries are %v", j.seq, due, seqs)
		} else if due {
			j.run, j.awaited = &delivered[i], ""
			if checkpointOf(*j.run) != j.checkpoint {
				r.T.Fatalf("job %d was delivered with another checkpoint", j.seq)
			}
		}
		info, signals := r.jobCall("INFO", m{"seq": j.first, "follow": true}), map[string]string{}
		for _, signal := range info.Signals {
			signals[signal.Name] = string(signal.Value)
		}
		wrongCheckpoint := string(info.Checkpoint) != j.checkpoint && (!j.dead || !info.CheckpointTruncated)
		if info.Seq != j.seq || (info.State == jsapi.JobDead) != j.dead || !maps.Equal(signals, j.signals) ||
			info.WaitingForSignal != j.awaited || (info.HeldBy == jsapi.HeldBySignal) != (j.awaited != "") ||
			wrongCheckpoint {
			info.Checkpoint = nil
			r.T.Fatalf("job %d awaits %q and has %v, but its info is %+v", j.seq, j.awaited, j.signals, info)
		}
	}
}

func TestCheckpointsSignalsAndWaitsFollowTheirModel(t *testing.T) {
	t.Parallel()
	seeds := uint64(3)
	if os.Getenv("SOAK") != "" {
		seeds = 100
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				r := &stepsTrial{node: n, rng: rand.New(rand.NewPCG(seed, 2))}
				r.createConsumer()
				for range 3 {
					seq := n.PublishJob("s.a").Seq
					r.model = append(r.model, &steppedJob{first: seq, seq: seq, signals: map[string]string{}})
				}
				for range 250 {
					r.check()
					r.step()
				}
				for _, j := range r.model {
					if j.dead {
						r.redrive(j)
					}
					if n.jobCall("CANCEL", m{"seq": j.first, "follow": true}); j.run != nil {
						n.confirm(*j.run, "+ACK", "")
					}
				}
				n.wantLetterRows(0)
				n.wantJobRows(1)
			})
		})
	}
}
