package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// workflowQueue is the job queue Q on three nodes, with history, dead letters and the consumer w.
type workflowQueue struct {
	*cluster

	nc      *nats.Conn
	js      jetstream.JetStream
	queue   jetstream.Stream
	workers jetstream.Consumer
}

func newWorkflowQueue(t *testing.T) *workflowQueue {
	q := &workflowQueue{cluster: newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) { cfg.Groups = 1 }})}
	q.bootstrap("n1", "n2", "n3")
	q.nc = q.client("n1", "n2").Conn()
	var err error
	q.js, err = jetstream.New(q.nc, jetstream.WithPublishAsyncTimeout(attempt))
	q.must(err)
	for _, cfg := range []jetstream.StreamConfig{lettersOf("Q", "Q_DEAD"), queueWithHistory("Q", "Q_DEAD"), historyOf("Q")} {
		poll.For(t, "creating "+cfg.Name, func(ctx context.Context) error {
			s, err := q.js.CreateStream(ctx, cfg)
			if cfg.Name == "Q" {
				q.queue = s
			}
			return err
		})
	}
	poll.For(t, "creating the consumer", func(ctx context.Context) (err error) {
		q.workers, err = q.queue.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{
			Durable: "w", AckWait: 2 * time.Second, MaxAckPending: 10_000, Metadata: map[string]string{jsapi.MetaRetryMax: "0s"},
		})
		return err
	})
	return q
}

// soakSize returns full with SOAK set, and otherwise small.
func soakSize(small, full int) int {
	if fullSize {
		return full
	}
	return small
}

// publish stores the jobs from one number up to another, in order. A job's number is its ID and payload.
func (q *workflowQueue) publish(from, to int, header func(i int) nats.Header) {
	q.t.Helper()
	const window = 500
	for ; from < to; from += window {
		poll.For(q.t, "publishing", func(ctx context.Context) error {
			var acks []jetstream.PubAckFuture
			for i := from; i < min(from+window, to); i++ {
				m := &nats.Msg{Subject: "Q", Header: header(i), Data: fmt.Appendf(nil, "%-128d", i)}
				m.Header.Set(jsapi.HdrJobID, strconv.Itoa(i))
				ack, err := q.js.PublishMsgAsync(m)
				if err != nil {
					return err
				}
				acks = append(acks, ack)
			}
			for _, ack := range acks {
				select {
				case <-ack.Ok():
				case err := <-ack.Err():
					return err
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			return nil
		})
	}
}

func sameHeader(kv ...string) func(int) nats.Header {
	return func(int) nats.Header {
		h := nats.Header{}
		for pair := range slices.Chunk(kv, 2) {
			h.Set(pair[0], pair[1])
		}
		return h
	}
}

// work passes the jobs and their numbers to run until stop is called.
func (q *workflowQueue) work(run func(i int, job jetstream.Msg)) (stop func()) {
	ctx, cancel := context.WithCancel(q.t.Context())
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for ctx.Err() == nil {
				batch, err := q.workers.Fetch(200, jetstream.FetchMaxWait(250*time.Millisecond))
				if err == nil {
					for job := range batch.Messages() {
						i, _ := strconv.Atoi(strings.TrimSpace(string(job.Data())))
						run(i, job)
					}
					err = batch.Error()
				}
				if err != nil { // the queue has no leader
					<-time.After(readyPoll)
				}
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func (q *workflowQueue) leader() (id string) {
	poll.For(q.t, "finding the leader", func(ctx context.Context) error {
		info, err := q.queue.Info(ctx)
		if err == nil {
			id = info.Cluster.Leader
		}
		return err
	})
	return id
}

func (q *workflowQueue) crash(id string) {
	q.logSlowTurns(id)
	stop(q.t, q.Get(id).Kill)
	q.Launch(id)
	q.Ready("n1", "n2", "n3")
}

var turnBuckets = regexp.MustCompile(`holdfast_engine_turn_seconds_bucket\{le="(0.01|0.025|0.05|0.1|0.25|\+Inf)"\} (\S+)`)

// logSlowTurns logs the upper part of a node's histogram of engine turns.
func (q *workflowQueue) logSlowTurns(id string) {
	var counts []string
	for _, bucket := range turnBuckets.FindAllStringSubmatch(metricsOf(q.t, q.Get(id)), -1) {
		counts = append(counts, bucket[1]+" s: "+bucket[2])
	}
	q.t.Logf("engine turns of %s up to %s", id, strings.Join(counts, ", "))
}

// awaitReply repeats a request until it succeeds and ok accepts its reply. It returns that reply.
func awaitReply[T any](q *workflowQueue, verb, body string, ok func(*T) bool) *T {
	q.t.Helper()
	var reply *T
	poll.For(q.t, verb+" "+body, func(ctx context.Context) error {
		m, err := q.nc.RequestWithContext(ctx, "$JS.API."+verb, []byte(body))
		if err != nil {
			return err
		}
		reply = new(T)
		if json.Unmarshal(m.Data, reply) != nil || strings.Contains(string(m.Data), `"error":`) || !ok(reply) {
			return fmt.Errorf("answered %s", m.Data)
		}
		return nil
	})
	return reply
}

func (q *workflowQueue) batch(name string, ok func(*jsapi.BatchInfo) bool) *jsapi.BatchInfo {
	q.t.Helper()
	return awaitReply(q, "JOB.INFO.Q", fmt.Sprintf(`{"batch":%q}`, name), ok)
}

// finished waits for a job to end as done, and returns its record.
func (q *workflowQueue) finished(i int) *jsapi.JobInfo {
	q.t.Helper()
	return awaitReply(q, "JOB.INFO.Q", fmt.Sprintf(`{"id":"%d"}`, i), func(j *jsapi.JobInfo) bool { return j.State == jsapi.JobDone })
}

// pebbleBuffers matches the functions that allocate Pebble's memtables and cached blocks.
var pebbleBuffers = regexp.MustCompile(`/pebble/v2/internal/(manual|cache)\.`)

// liveHeap estimates the live heap from the memory profile. It leaves out Pebble's buffers, which the memory budget limits,
// and which are on the heap only in a build without cgo.
func liveHeap() int64 {
	runtime.GC()
	var records []runtime.MemProfileRecord
	count, complete := 0, false
	for !complete {
		records = make([]runtime.MemProfileRecord, count+100)
		count, complete = runtime.MemProfile(records, false)
	}
	var bytes float64
	for _, r := range records[:count] {
		frames := runtime.CallersFrames(r.Stack())
		caller, more := frames.Next()
		for more && strings.HasPrefix(caller.Function, "runtime.") {
			caller, more = frames.Next()
		}
		if !pebbleBuffers.MatchString(caller.Function) {
			size := float64(r.InUseBytes()) / float64(r.InUseObjects())
			bytes += float64(r.InUseBytes()) / -math.Expm1(-size/float64(runtime.MemProfileRate)) // the chance to be sampled
		}
	}
	return int64(bytes)
}

func TestABatchReleasesItsCallbackOnceAcrossLeaderKills(t *testing.T) {
	if !fullSize { // otherwise it measures the heap of the process
		t.Parallel()
	}
	members, kills := soakSize(1000, 1_000_000), soakSize(1, 5)
	q := newWorkflowQueue(t)
	before, began := liveHeap(), time.Now()
	checkHeap := func(when string) {
		if fullSize {
			growth := (liveHeap() - before) >> 20 / int64(len(q.Nodes))
			if t.Logf("%s after %v: the live heap has grown by %d MB per node", when, time.Since(began), growth); growth >= 64 {
				t.Error("want less than 64 MB")
			}
		}
	}
	q.publish(0, members, sameHeader(jsapi.HdrJobBatch, "all"))
	q.publish(members, members+1, sameHeader(jsapi.HdrJobAfter, "all"))
	checkHeap("published")

	var allowed, early atomic.Int64 // the members that may still run before the next kill; callbacks before their time
	ran := make([]atomic.Bool, members)
	run := func(i int, job jetstream.Msg) {
		switch {
		case i == members:
			for k := range ran {
				if !ran[k].Load() {
					early.Add(1)
				}
			}
		case !ran[i].Load() && allowed.Add(-1) < 0:
			return
		default:
			ran[i].Store(true)
		}
		_, _ = job.Ack(), q.nc.Publish(job.Reply(), nil) // a job whose acks are lost runs again
	}
	share, stride := members/(kills+1), min(members/10, 10_000)
	reach := func(from, to int) {
		for ; from < to; from += stride { // each wait has its own time limit
			q.batch("all", func(b *jsapi.BatchInfo) bool { return b.Done >= uint64(min(from+stride, to)) })
		}
	}
	stopWork := q.work(run)
	defer stopWork()
	for round := range kills {
		leader := q.leader()
		allowed.Store(int64(share))
		reach(round*share, round*share+share/2)
		checkHeap("working")
		q.crash(leader)
		reach(round*share+share/2, round*share+share*3/4)
	}
	allowed.Store(int64(members))
	reach(0, members)
	callback := q.finished(members)
	got := q.batch("all", func(*jsapi.BatchInfo) bool { return true })
	if early.Load() != 0 || got.Done != uint64(members) || got.Pending+got.Failed+got.Waiters != 0 || callback.Ended.Before(got.Ended) {
		t.Errorf("batch %+v and callback %+v; it ran before %d members", got, callback, early.Load())
	}
	q.streamHolds(q.js, "Q_HISTORY", uint64(members+1))
	checkHeap("finished")
}

func TestManyWaitersAreReleasedAndCancelledAcrossLeaderKills(t *testing.T) {
	t.Parallel()
	count := soakSize(1000, 100_000)
	q := newWorkflowQueue(t)
	q.publish(0, 1, sameHeader(jsapi.HdrJobBatch, "gate", "Holdfast-Delay", jsapi.DelayForever))
	q.publish(1, count+1, sameHeader(jsapi.HdrJobAfter, "gate", jsapi.HdrJobBatch, "many"))
	counts := func(want jsapi.JobCounts) {
		t.Helper()
		awaitReply(q, "CONSUMER.INFO.Q.w", "", func(c *jsapi.ConsumerInfo) bool { return reflect.DeepEqual(*c.Holdfast, want) })
	}
	counts(jsapi.JobCounts{Delayed: 1, Waiting: uint64(count)})
	poll.For(t, "the metrics count the waiters", func() string {
		metrics := metricsOf(t, q.Get(q.leader()))
		if sum, _ := sumOf(metrics, `holdfast_jobs{account="$G",consumer="w",state="waiting",stream="Q"}`); sum != float64(count) {
			return metrics
		}
		return ""
	})

	leader, began := q.leader(), time.Now()
	awaitReply(q, "JOB.FINISH.Q", `{"id":"0"}`, func(*jsapi.JobInfo) bool { return true })
	q.crash(leader)
	counts(jsapi.JobCounts{Ready: uint64(count)})
	t.Logf("released %d waiters in %v", count, time.Since(began))

	leader, began = q.leader(), time.Now()
	q.batch("many", func(b *jsapi.BatchInfo) bool { // the reply to a cancel would wait for its end
		return b.Cancelled || q.nc.PublishRequest("$JS.API.JOB.CANCEL.Q", nats.NewInbox(), []byte(`{"batch":"many"}`)) != nil
	})
	q.crash(leader)
	q.batch("many", func(b *jsapi.BatchInfo) bool { return b.Failed == uint64(count) && b.Pending == 0 })
	t.Logf("cancelled %d members in %v", count, time.Since(began))
	counts(jsapi.JobCounts{})
	q.streamHolds(q.js, "Q_HISTORY", uint64(count+1))
	q.logSlowTurns(q.leader())
}

func TestOneRedriveCompletesRandomGraphsInOrder(t *testing.T) {
	t.Parallel()
	const size = 50
	total, rng := soakSize(6, 200)*size, rand.New(rand.NewPCG(1, 1))
	needs, dies := make([][]int, total), make([]bool, total)
	for i := range total {
		dies[i] = rng.IntN(20) == 0
		for range min(i%size, rng.IntN(4)) {
			needs[i] = append(needs[i], i-1-rng.IntN(i%size))
		}
	}
	q := newWorkflowQueue(t)
	q.publish(0, total, func(i int) nats.Header {
		h := nats.Header{jsapi.HdrJobBatch: {fmt.Sprint("all,", i)}}
		if needs[i] != nil {
			h.Set(jsapi.HdrJobAfter, strings.ReplaceAll(strings.Trim(fmt.Sprint(needs[i]), "[]"), " ", ","))
		}
		return h
	})

	var repaired atomic.Bool
	finishedAs := make([]atomic.Uint64, total) // the sequence with which a job succeeded
	stopWork := q.work(func(i int, job jetstream.Msg) {
		for _, k := range needs[i] {
			if finishedAs[k].Load() == 0 {
				t.Errorf("job %d ran before job %d", i, k)
			}
		}
		if dies[i] && !repaired.Load() {
			_ = job.Term() // or it runs again
			return
		}
		meta, _ := job.Metadata()
		if was := finishedAs[i].Swap(meta.Sequence.Stream); was != 0 && was != meta.Sequence.Stream {
			t.Errorf("job %d was redriven after it had finished", i)
		}
		_ = job.Ack()
	})
	defer stopWork()
	settled := func(b *jsapi.BatchInfo) bool { return b.Pending == 0 }
	failed := q.batch("all", settled).Failed
	repaired.Store(true)
	awaitReply(q, "STREAM.REDRIVE.Q", "", func(*jsapi.RedriveResponse) bool { return true })
	q.streamHolds(q.js, "Q_DEAD", 0)
	if got := q.batch("all", settled); failed == 0 || got.Done != uint64(total) || got.Failed != 0 {
		t.Errorf("after the redrive of %d letters: %+v", failed, got)
	}
}
