package scenarios_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// call makes an API request that must succeed, and decodes the reply into out unless that is nil.
func (w *moveWorld) call(verb string, req, out any) {
	w.t.Helper()
	var body []byte
	if req != nil {
		body, _ = json.Marshal(req)
	}
	reply, ok := w.request(jsapi.DefaultPrefix+"."+verb, "", string(body), 5*time.Second)
	var r jsapi.Response
	if !ok || json.Unmarshal(reply.Data, &r) != nil || r.Error != nil || (out != nil && json.Unmarshal(reply.Data, out) != nil) {
		w.t.Fatalf("%s: %q", verb, reply.Data)
	}
}

// create creates a stream with the subject "<its name in lower case>.>", unless settings say otherwise.
func (w *moveWorld) create(name string, settings m) {
	w.t.Helper()
	cfg := m{"name": name, "subjects": []string{strings.ToLower(name) + ".>"}}
	for k, v := range settings {
		cfg[k] = v
	}
	w.call("STREAM.CREATE."+name, cfg, nil)
}

func (w *moveWorld) createConsumer(stream, name string, cfg m) {
	w.t.Helper()
	cfg["durable_name"], cfg["ack_policy"] = name, "explicit"
	w.call("CONSUMER.DURABLE.CREATE."+stream+"."+name, m{"stream_name": stream, "config": cfg}, nil)
}

// publish returns the PubAck of a message, whose sequence is 0 if it has failed.
func (w *moveWorld) publish(subject, hdr, body string) (ack jsapi.PubAck) {
	reply, _ := w.request(subject, hdr, body, clientTimeout)
	_ = json.Unmarshal(reply.Data, &ack)
	return ack
}

func (w *moveWorld) mustPublish(subject, hdr, body string) {
	w.t.Helper()
	if w.publish(subject, hdr, body).Seq == 0 {
		w.t.Fatalf("%s was not stored", subject)
	}
}

// next returns the next message of a consumer, or false.
func (w *moveWorld) next(consumer string) (busMsg, bool) {
	msg, ok := w.request(jsapi.DefaultPrefix+".CONSUMER.MSG.NEXT."+consumer, "", `{"batch":1,"expires":300000000}`, clientTimeout)
	return msg, ok && msg.Reply != ""
}

// stored returns the messages of a stream as its owner has them.
func (w *moveWorld) stored(name string) (all []record.Message) {
	row := w.row(name)
	err := w.groups[row.Group].Store.Scan(row.ID, 1, func(seq uint64, body []byte) bool {
		msg, _ := record.ParseMessage(seq, slices.Clone(body))
		all = append(all, msg)
		return true
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return all
}

func (w *moveWorld) payloads(name string) (all []string) {
	for _, msg := range w.stored(name) {
		all = append(all, string(msg.Payload))
	}
	return all
}

// startMove asks the leader of the first stream's group to move streams to the other group.
func (w *moveWorld) startMove(streams ...string) (*record.MoveRow, error) {
	from := w.row(streams[0]).Group
	w.open(1, 2)
	mover, err := w.term(from).node.srv.Mover(from)
	if err != nil {
		return nil, err
	}
	return mover.Start(w.t.Context(), &record.MoveRequest{From: from, To: 3 - from, Account: "A", Streams: streams})
}

// await returns the last status of a move whose source keeps its leader.
func (w *moveWorld) await(row *record.MoveRow, err error) *record.MoveStatus {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
	mover, _ := w.term(row.From).node.srv.Mover(row.From)
	for range 10_000 {
		if s := mover.Status(row.ID); s.Phase == record.MoveDone || s.Phase == record.MoveAborted {
			return s
		}
		<-time.After(10 * time.Millisecond)
	}
	w.t.Fatal("the move does not end")
	return nil
}

func (w *moveWorld) mustMove(streams ...string) *record.MoveStatus {
	w.t.Helper()
	to := 3 - w.row(streams[0]).Group
	s := w.await(w.startMove(streams...))
	if s.Phase != record.MoveDone || w.row(streams[0]).Group != to {
		w.t.Fatalf("the move has failed: %+v", s)
	}
	return s
}

// wantNoLeftovers checks that no move is in progress, and that only the owner has rows and subscriptions of the streams.
func (w *moveWorld) wantNoLeftovers(streams ...string) {
	w.t.Helper()
	w.meta.Scan(record.MovePrefix, func(r record.MetaRow) bool {
		w.t.Errorf("leftover in group 0: %s", r.Value)
		return true
	})
	for id, g := range w.groups {
		if marker, found, err := g.Store.SweepCursor(0, plan.SweepMove); found || err != nil {
			w.t.Errorf("leftover in group %d: %s, %v", id, marker, err)
		}
	}
	for _, name := range streams {
		row := w.row(name)
		if rows := w.rows(3-row.Group, row.ID); len(rows) > 0 {
			w.t.Errorf("group %d has %d rows of %s, which it does not own", 3-row.Group, len(rows), name)
		}
		for _, n := range w.allNodes() {
			if serves := n.conn.Handler("$JS.ACK."+name+".>") != nil; !n.off.Load() && serves != (n == w.term(row.Group).node) {
				w.t.Errorf("stream %s of group %d: %s subscribes: %v", name, row.Group, n.name, serves)
			}
		}
	}
}

const (
	clientTimeout = 600 * time.Millisecond
	// laterWork is when the delayed job, the schedule and the expiry of moveLoad fall due, and twice its ack wait.
	laterWork = 8 * time.Second
)

// moving are the streams that moveLoad moves. D and H follow Q.
var moving = []string{"Q", "S", "KV", "AGE", "COPY", "D", "H"}

// moveLoad is clients of every kind that keep working during a move, and what they were told.
type moveLoad struct {
	w       *moveWorld
	began   time.Time
	cancel  context.CancelFunc
	writers sync.WaitGroup
	stop    context.CancelFunc
	workers sync.WaitGroup
	lease   busMsg // a job that a slow worker holds

	mu        sync.Mutex
	jobs      []string             // acknowledged
	acked     map[string]uint64    // messages of S, by payload
	revision  uint64               // of the key
	runs      map[string]int       // by consumer and payload
	confirmed map[string]time.Time // likewise
	failures  int                  // requests without a successful reply
	longest   time.Duration        // wait for a PubAck
}

// startLoad creates the streams in group 1, stores work for later, and starts the clients.
func startLoad(w *moveWorld) *moveLoad {
	l := &moveLoad{w: w, acked: make(map[string]uint64), runs: make(map[string]int), confirmed: make(map[string]time.Time)}
	w.create("NEIGHBOUR", nil)
	w.create("D", m{"subjects": nil, "discard": "new", "metadata": m{jsapi.MetaDeadLetterFor: "Q"}})
	w.create("H", m{"subjects": nil, "metadata": m{jsapi.MetaHistoryFor: "Q"}})
	w.create("S", nil)
	w.create("KV", m{"max_msgs_per_subject": 1, "allow_direct": true})
	w.create("AGE", m{"max_age": laterWork, "duplicate_window": time.Second})
	w.create("COPY", m{"subjects": nil, "mirror": m{"name": "S"}})
	w.create("Q", m{
		"retention": "workqueue", "allow_msg_schedules": true,
		"metadata": m{jsapi.MetaJobs: "true", jsapi.MetaDeadLetter: "D", jsapi.MetaHistory: "H"},
	})
	w.createConsumer("Q", "W", m{"filter_subject": "q.job", "ack_wait": laterWork / 4})
	w.createConsumer("Q", "SLOW", m{"filter_subject": "q.slow", "ack_wait": time.Hour})
	w.createConsumer("S", "W", m{"ack_wait": laterWork / 4})

	l.began = time.Now()
	at := "@at " + l.began.Add(laterWork).UTC().Format(time.RFC3339Nano)
	w.mustPublish("q.plan", header(jsapi.HdrSchedule, at, jsapi.HdrScheduleTarget, "q.job"), "scheduled")
	w.mustPublish("q.job", header("Holdfast-Delay", laterWork.String()), "delayed")
	w.mustPublish("age.x", "", "old")
	w.mustPublish("s.first", header(jsapi.HdrMsgID, "first"), strings.Repeat("x", 200<<10))
	w.mustPublish("q.slow", "", "leased")
	l.lease, _ = w.next("Q.SLOW")

	var writing, working context.Context
	writing, l.cancel = context.WithCancel(context.Background())
	working, l.stop = context.WithCancel(context.Background())
	w.t.Cleanup(l.halt)
	every := func(d time.Duration, f func(i int)) {
		l.writers.Go(func() {
			for i := 0; writing.Err() == nil; i++ {
				f(i)
				<-time.After(d)
			}
		})
	}
	every(11*time.Millisecond, l.publishJob)
	every(7*time.Millisecond, l.updateKey)
	every(time.Millisecond, l.publishOnce)
	for _, consumer := range []string{"Q.W", "Q.W", "S.W"} {
		l.workers.Go(func() {
			for working.Err() == nil {
				l.work(consumer)
			}
		})
	}
	pass(30 * time.Millisecond)
	return l
}

func (l *moveLoad) halt() {
	l.cancel()
	l.writers.Wait()
	l.stop()
	l.workers.Wait()
}

func (l *moveLoad) locked(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

func (l *moveLoad) publish(subject, hdr, body string) jsapi.PubAck {
	began := time.Now()
	ack := l.w.publish(subject, hdr, body)
	l.locked(func() {
		l.longest = max(l.longest, time.Since(began))
		if ack.Seq == 0 {
			l.failures++
		}
	})
	return ack
}

// publishJob repeats a publish with a message ID until it is acknowledged. Every fifth job is bad.
func (l *moveLoad) publishJob(i int) {
	job := fmt.Sprint([]string{"bad ", "job "}[min(i%5, 1)], i)
	for range 100 {
		if l.publish("q.job", header(jsapi.HdrMsgID, job), job).Seq != 0 {
			l.locked(func() { l.jobs = append(l.jobs, job) })
			return
		}
		<-time.After(100 * time.Millisecond)
	}
	l.w.t.Errorf("%s is never acknowledged", job)
}

// publishOnce publishes a message that nothing protects from being stored twice.
func (l *moveLoad) publishOnce(i int) {
	if seq := l.publish("s.x", "", strconv.Itoa(i)).Seq; seq != 0 {
		l.locked(func() { l.acked[strconv.Itoa(i)] = seq })
	}
}

// updateKey counts in a key, so that its value equals its revision.
func (l *moveLoad) updateKey(int) {
	if ack := l.publish("kv.key", header(jsapi.HdrExpectedLastSubjectSeq, fmt.Sprint(l.revision)), fmt.Sprint(l.revision+1)); ack.Seq != 0 {
		l.revision++
		if ack.Seq != l.revision {
			l.w.t.Errorf("revision %d follows %d", ack.Seq, l.revision-1)
		}
		return
	}
	reply, _ := l.w.request(jsapi.DefaultPrefix+".DIRECT.GET.KV.kv.key", "", "", clientTimeout)
	if current, err := strconv.ParseUint(string(reply.Data), 10, 64); err == nil {
		if current < l.revision {
			l.w.t.Errorf("lost an acknowledged revision: %d follows %d", current, l.revision)
		}
		l.revision = current
	}
}

func (l *moveLoad) work(consumer string) {
	msg, ok := l.w.next(consumer)
	if !ok {
		<-time.After(5 * time.Millisecond)
		return
	}
	body := string(msg.Data[:min(len(msg.Data), 20)])
	key, answer := consumer+" "+body, "+ACK"
	l.locked(func() {
		l.runs[key]++
		if !l.confirmed[key].IsZero() && msg.at.After(l.confirmed[key]) {
			l.w.t.Errorf("%s was delivered after its ack was confirmed", key)
		}
	})
	if (body == "delayed" || body == "scheduled") && time.Since(l.began) < laterWork {
		l.w.t.Errorf("%s runs after %v", body, time.Since(l.began))
	}
	if strings.HasPrefix(body, "bad") {
		answer = "+TERM"
	}
	reply, ok := l.w.request(msg.Reply, "", answer, clientTimeout)
	l.locked(func() {
		if ok && len(reply.Header)+len(reply.Data) == 0 {
			l.confirmed[key] = cmp.Or(l.confirmed[key], reply.at)
		} else {
			l.failures++
		}
	})
}

// finish stops the publishers, lets the workers and timers finish, and checks every promise.
func (l *moveLoad) finish() {
	w, t := l.w, l.w.t
	t.Helper()
	l.cancel()
	l.writers.Wait()
	pass(max(laterWork+time.Second-time.Since(l.began), 6*time.Second))
	l.halt()
	w.wantNoLeftovers(moving...)
	for _, name := range moving {
		if w.row(name).Group != w.row("Q").Group {
			t.Errorf("%s and Q are in different groups", name)
		}
	}
	l.checkJobs()
	l.checkMessages()
	if got := w.stored("KV"); len(got) != 1 || got[0].Seq < l.revision || string(got[0].Payload) != fmt.Sprint(got[0].Seq) {
		t.Errorf("lost an acknowledged revision: after %d the key is %+v", l.revision, got)
	}
	if got := w.stored("AGE"); len(got) != 0 {
		t.Errorf("a message has outlived max_age: %+v", got)
	}
	if ack := w.publish("s.first", header(jsapi.HdrMsgID, "first"), ""); !ack.Duplicate || ack.Seq != 1 {
		t.Errorf("the duplicate window is lost: %+v", ack)
	}
}

func (l *moveLoad) checkJobs() {
	w, t := l.w, l.w.t
	t.Helper()
	letters := w.payloads("D")
	for _, job := range append(l.jobs, "delayed", "scheduled") {
		if l.runs["Q.W "+job] == 0 {
			t.Errorf("lost an acknowledged job: %s", job)
		}
		if n := len(slices.DeleteFunc(slices.Clone(letters), func(s string) bool { return s != job })); (n == 1) != (job[0] == 'b') {
			t.Errorf("%s has %d dead letters", job, n)
		}
	}
	if again, ok := w.next("Q.SLOW"); ok {
		t.Errorf("the lease is lost: %+v", again)
	}
	if reply, ok := w.request(l.lease.Reply, "", "+ACK", clientTimeout); !ok || len(reply.Header)+len(reply.Data) > 0 {
		t.Errorf("the ack of the leased job gets %+v", reply)
	}
	if left, records := w.payloads("Q"), len(w.stored("H")); len(left) != 0 || records != len(l.jobs)+3 {
		t.Errorf("%d records of %d jobs; left in the queue: %q", records, len(l.jobs)+3, left)
	}
}

func (l *moveLoad) checkMessages() {
	w, t := l.w, l.w.t
	t.Helper()
	seqs := make(map[string]uint64)
	stored := w.stored("S")
	if len(stored) == 0 {
		t.Fatal("lost an acknowledged message: S is empty")
	}
	for _, msg := range stored[1:] {
		body := string(msg.Payload)
		if seqs[body] != 0 || l.runs["S.W "+body] == 0 {
			t.Errorf("message %s: stored as %d and %d, delivered %d times", body, seqs[body], msg.Seq, l.runs["S.W "+body])
		}
		seqs[body] = msg.Seq
	}
	for body, seq := range l.acked {
		if seqs[body] != seq {
			t.Errorf("lost an acknowledged message: %s was %d and is %d", body, seq, seqs[body])
		}
	}
	for wait := 0; !slices.Equal(w.payloads("S"), w.payloads("COPY")); wait++ { // after a crash it waits for a heartbeat
		if wait == 60 {
			t.Fatalf("the mirror has %d of %d messages", len(w.stored("COPY")), len(w.stored("S")))
		}
		pass(time.Second)
	}
}
