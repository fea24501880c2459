package scenarios_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (n *node) declareService(name string, tasks ...string) {
	n.T.Helper()
	got := must[jsapi.DeclareResponse](n, "JOB.DECLARE.S", jsapi.DeclareRequest{Service: name, Tasks: tasks})
	if got.Consumer != name {
		n.T.Fatalf("service %s was given the consumer %q", name, got.Consumer)
	}
}

func (n *node) wantJobIn(seq uint64, consumer string, state jsapi.JobState, attempts uint64) *jsapi.JobInfo {
	n.T.Helper()
	info := must[jsapi.JobInfoResponse](n, "JOB.INFO.S", m{"seq": seq}).JobInfo
	if info.Consumer != consumer || info.State != state || info.Attempts != attempts {
		n.T.Fatalf("job %d is %s in %s after %d attempts, want %s in %s after %d",
			seq, info.State, info.Consumer, info.Attempts, state, consumer, attempts)
	}
	return info
}

func TestServiceTakesStoredJobsWithTheirAttemptsAndTimes(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"ack_wait": time.Minute, "metadata": m{jsapi.MetaRetryMax: "0s"}})
		for range 3 {
			n.PublishJob("s.thumb")
		}
		running := n.WantJobs(1, 2, 3)
		n.confirm(running[0], `-NAK {"delay":3600000000000}`, "")
		n.PublishJob("s.thumb")
		n.PublishJob("s.mail")
		due := n.wantJobIn(1, "W", jsapi.JobDelayed, 1).Due

		n.declareService("V", "thumb")
		n.FailOver()
		if got := n.wantJobIn(1, "V", jsapi.JobDelayed, 1).Due; !got.Equal(due) {
			t.Errorf("the retry has moved from %v to %v", due, got)
		}
		n.wantJobIn(2, "W", jsapi.JobRunning, 1)
		n.confirm(n.wantJobsOf("V", 4)[0], "", "")
		n.confirm(n.WantJobs(5)[0], "", "")
		n.confirm(running[1], "", "")
		pass(5 * time.Minute) // the worker of job 3 has died, and nobody pulls from W
		n.wantJobIn(3, "V", jsapi.JobReady, 1)
		n.WantCounts(jsapi.JobCounts{})
		n.confirm(running[2], "", jsapi.ReplyErrLeaseLost)

		must[jsapi.SuccessResponse](n, "CONSUMER.DELETE.S.V", nil)
		n.WantJobs(1, 3)
	})
}

func TestServiceTakesALargeBacklogInStepsAndInTheOrderOfItsKeys(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		const jobs = 3 * jobqueue.IndexStep
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.declareService("V", "b")
		n.Burst(jobs, func(i int) (string, string) {
			return []string{"s.a", "s.b", "s.c"}[i%3], header(jsapi.HdrJobKey, fmt.Sprint(i/3))
		})
		n.PublishJob("s.a", jsapi.HdrJobPriority, "9")
		n.Term.Hold()
		n.Call("JOB.DECLARE.S", `{"service":"V","tasks":["a"]}`)
		n.Term.Commit() // the first step
		n.FailOver()
		n.declareService("V", "a", "b")
		if got := *n.ConsumerInfo("V").Holdfast; !reflect.DeepEqual(got, jsapi.JobCounts{Ready: jobs/3 + 1, Blocked: jobs / 3}) {
			t.Fatalf("the service has %+v", got)
		}
		n.WantCounts(jsapi.JobCounts{Blocked: jobs / 3})
	})
}

func TestDefaultConsumerDeliversNoClaimedJobWhileTheServiceIndexes(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		const jobs = 8 * jobqueue.IndexStep
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.Burst(jobs, func(int) (string, string) { return "s.a", "" })
		urgent, other := n.PublishJob("s.a", jsapi.HdrJobPriority, "9"), n.PublishJob("s.b", jsapi.HdrJobPriority, "8")
		goOn, inbox := n.Stall(), n.NewInbox()
		n.Hub.Client.Inject(Msg{
			Subject: "$JS.API.JOB.DECLARE.S", Reply: n.NewInbox(), Data: []byte(`{"service":"V","tasks":["a"]}`),
		})
		n.Hub.Client.Inject(Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT.S.W", Reply: inbox})
		goOn()
		n.wantJobIn(other.Seq, "W", jsapi.JobRunning, 1)
		n.wantJobIn(urgent.Seq, "V", jsapi.JobReady, 0)
		if got := n.ConsumerInfo("V").Holdfast.Ready; got != jobs+1 {
			n.T.Errorf("the service has %d ready jobs", got)
		}
	})
}

func TestClaimedJobPrecedesLaterOnesOfItsKeyUnlessTheyRun(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.declareService("V", "b")
		must[jsapi.SuccessResponse](n, "CONSUMER.DELETE.S.workers", nil)
		for _, subject := range []string{"s.a", "s.b", "s.b"} {
			n.PublishJob(subject, jsapi.HdrJobKey, "k")
		}
		running := n.wantJobsOf("V", 2)[0] // no consumer has job 1
		n.declareService("V", "a")
		n.FailOver()
		n.wantJobsOf("V")
		n.confirm(running, "", "")
		n.confirm(n.wantJobsOf("V", 1)[0], "", "")
		n.confirm(n.wantJobsOf("V", 3)[0], "", "")

		must[jsapi.SuccessResponse](n, "CONSUMER.DELETE.S.workers", nil)
		n.PublishJob("s.c", jsapi.HdrJobKey, "k")
		n.PublishJob("s.b", jsapi.HdrJobKey, "k") // it is ready, and does not run yet
		n.declareService("V", "c")
		n.confirm(n.wantJobsOf("V", 4)[0], "", "")
		n.wantJobsOf("V", 5)
	})
}

func TestClaimedJobsThatRunCanBeCancelledAndReplaced(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.PublishJob("s.a")
		n.PublishJob("s.a", jsapi.HdrJobUnique, "u")
		running := n.WantJobs(1, 2)
		n.declareService("V", "a")
		must[jsapi.JobInfoResponse](n, "JOB.CANCEL.S", m{"seq": 1})
		n.confirm(running[0], "+WPI", jsapi.ReplyErrCancelled)
		n.PublishJob("s.a", jsapi.HdrJobUnique, "u", jsapi.HdrJobReplace, "true")
		n.wantJobIn(2, "W", jsapi.JobRunning, 1)
		n.confirm(running[1], "-NAK", "")
		n.WantMessages(1, "after the replaced job has failed")
		n.wantJobsOf("V", 3)
	})
}

func TestDeclareRejectsConflictingServices(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		reject := func(body, want string) {
			t.Helper()
			got := ingresstest.Request[jsapi.DeclareResponse](n.Node, "JOB.DECLARE.S", body)
			if got.Error == nil || !strings.Contains(got.Error.Description, want) {
				t.Errorf("%s: error %v, want %q", body, got.Error, want)
			}
		}
		n.CreateJobQueue(nil, m{jsapi.MetaTenantToken: "2"})
		n.CreateConsumer("own", m{"filter_subject": "s.*.own"})
		n.declareService("own", "own")
		reject(`{}`, `name a "service"`)
		reject(`{"service":"own","tasks":["more"]}`, "filters of its own")
		must[jsapi.SuccessResponse](n, "CONSUMER.DELETE.S.own", nil)

		n.declareService("V", "a.b")
		n.declareService("workers", "c")
		n.wantJobsOf("V", n.PublishJob("s.acme.a.b").Seq)
		n.wantJobsOf("workers", n.PublishJob("s.acme.c").Seq)
		reject(`{"service":"U","tasks":["c","a.b"]}`, "holdfast queue service rm S V")
		reject(`{"service":"workers","tasks":["a.b"]}`, "holdfast queue service rm S V")
		reject(`{"service":"U","tasks":["c`+strings.Repeat(`","c`, 1000)+`"]}`, "name 1 to 1000")
		reject(`{"service":"U"}`, "name 1 to 1000")
		reject(`{"tasks":["c"]}`, `invalid "service"`)
		reject(`{"service":"U","tasks":["c.*"]}`, "invalid task")
		if names := must[jsapi.ConsumerNamesResponse](n, "CONSUMER.NAMES.S", nil).Consumers; len(names) != 2 {
			t.Errorf("the consumers are %v", names)
		}
	})
}

// serviceRun publishes jobs of the tasks 0 to 5 and runs them, while services come and go. A job's body is its key.
type serviceRun struct {
	n       *node
	rng     *rand.Rand
	seen    int                 // of what the link has sent
	asked   map[string]string   // the key of each publish, by inbox
	open    map[string][]uint64 // the stored jobs, by key
	done    map[uint64]bool
	running []sent
}

func (r *serviceRun) observe() {
	link := r.n.Hub.Leaf
	link.Mu.Lock()
	news := slices.Clone(link.Messages[r.seen:])
	link.Mu.Unlock()
	r.seen += len(news)
	for _, s := range news {
		var ack jsapi.PubAck
		if key := r.asked[s.To]; key != "" && json.Unmarshal([]byte(s.Body), &ack) == nil && ack.Seq != 0 {
			r.open[key] = append(r.open[key], ack.Seq)
		}
		if s.Subject == "" {
			continue
		}
		tok, _ := jsapi.ParseAckReply(s.Reply)
		if slices.ContainsFunc(r.running, func(other sent) bool { return other.Body == s.Body }) ||
			slices.ContainsFunc(r.open[s.Body], func(seq uint64) bool { return seq < tok.StreamSeq && !r.done[seq] }) {
			r.n.T.Fatalf("%s runs out of turn: its key has %v, and these run: %v", s.Reply, r.open[s.Body], r.running)
		}
		r.running = append(r.running, s)
	}
}

// finish replies to a running job, and waits until that is applied.
func (r *serviceRun) finish(i int, reply string) {
	job := r.running[i]
	r.running = slices.Delete(r.running, i, i+1)
	tok, _ := jsapi.ParseAckReply(job.Reply)
	r.done[tok.StreamSeq] = reply == "+ACK"
	r.n.confirm(job, reply, "")
}

// callAndReplan sends a request, and rejects its first envelope if it has one.
func (r *serviceRun) callAndReplan(verb, body string) {
	term := r.n.Term
	term.Hold()
	if r.n.Call(verb, body); term.Pending() > 0 {
		term.Reject(record.ErrRefused)
	}
	term.Release()
}

func (r *serviceRun) step(publish func(task int) (header, key string)) {
	n, consumer := r.n, []string{"W", "U", "V"}[r.rng.IntN(3)]
	switch op := r.rng.IntN(100); {
	case op < 35:
		task := r.rng.IntN(6)
		h, key := publish(task)
		r.asked[n.Publish(fmt.Sprint("s.", task), h, key)] = key
	case op < 55:
		n.Pull(consumer, `{"batch":2,"no_wait":true}`)
	case op < 80 && len(r.running) > 0:
		r.finish(r.rng.IntN(len(r.running)), []string{"+ACK", "-NAK", "+SNOOZE 1s"}[r.rng.IntN(3)])
	case op < 85:
		pass(time.Second)
	case op < 91 && consumer != "W":
		r.callAndReplan("JOB.DECLARE.S", fmt.Sprintf(`{"service":%q,"tasks":["%d"]}`, consumer, r.rng.IntN(6)))
	case op < 94 && consumer != "W":
		for task := range 6 { // the service rejects those that it lacks
			r.callAndReplan("JOB.CONFIGURE.S", fmt.Sprintf(`{"service":%q,"release":["%d"]}`, consumer, task))
		}
	case op < 97 && consumer != "W":
		if !slices.ContainsFunc(r.running, func(job sent) bool { return strings.Contains(job.Reply, "."+consumer+".") }) {
			r.callAndReplan("CONSUMER.DELETE.S."+consumer, "")
		}
	case op >= 98:
		n.FailOver()
	}
	r.observe()
}

func (r *serviceRun) drain() {
	for rounds := 0; r.n.StreamState().Msgs > 0; rounds++ {
		if rounds == 500 {
			r.n.T.Fatalf("%d jobs are stranded", r.n.StreamState().Msgs)
		}
		for _, consumer := range []string{"W", "U", "V"} {
			r.n.Pull(consumer, `{"batch":100,"no_wait":true}`)
		}
		for r.observe(); len(r.running) > 0; r.observe() {
			r.finish(0, "+ACK")
		}
		pass(time.Second)
	}
}

func TestKeysHoldAndNoJobIsStrandedWhileServicesComeAndGo(t *testing.T) {
	t.Parallel()
	seeds := uint64(4)
	if os.Getenv("SOAK") != "" {
		seeds = 100
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				r := &serviceRun{
					n: n, rng: rand.New(rand.NewPCG(seed, 2)),
					asked: map[string]string{}, open: map[string][]uint64{}, done: map[uint64]bool{},
				}
				metadata, publish := m{jsapi.MetaKeyPriority: "true"}, func(int) (string, string) {
					key := fmt.Sprint(r.rng.IntN(12))
					return header(jsapi.HdrJobKey, key, jsapi.HdrJobPriority, fmt.Sprint(r.rng.IntN(3))), key
				}
				if seed%4 == 3 {
					metadata[jsapi.MetaKeyFrom] = "subject"
					publish = func(task int) (string, string) { return "", fmt.Sprint(task) }
				}
				n.CreateJobQueue(nil, metadata)
				n.CreateConsumer("W", m{"ack_wait": time.Hour, "metadata": m{jsapi.MetaRetryMax: "2s"}})
				for range 400 {
					r.step(publish)
				}
				r.drain()
				consumers := must[jsapi.ConsumerListResponse](n, "CONSUMER.LIST.S", nil).Consumers
				for _, c := range consumers {
					if !reflect.DeepEqual(*c.Holdfast, jsapi.JobCounts{}) || c.NumRedelivered != 0 {
						t.Errorf("%s still counts %+v and %d redelivered", c.Name, c.Holdfast, c.NumRedelivered)
					}
				}
				n.wantJobRows(len(consumers))
			})
		})
	}
}

func TestAQueueNameInAnotherCaseNamesTheQueue(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		const text = `differs only in case from the queue`
		n.CreateJobQueue(nil, nil)
		n.WantError(n.Send("$JS.API.JOB.DECLARE.s", "", "{}"), jsapi.CodeStreamSubjectOverlap, text)
		n.WantError(n.Send("$JS.API.JOB.INFO.s", "", `{"seq":1}`), jsapi.CodeStreamNotFound, text)
		n.WantError(n.Send("$JS.API.STREAM.INFO.s", "", ""), jsapi.CodeStreamNotFound, "stream not found")
	})
}
