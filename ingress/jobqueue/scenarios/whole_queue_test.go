package scenarios_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// queueTrial sends every kind of request and reply to a queue, and recounts the queue after each. It has no model of the
// jobs, so a request may be rejected.
type queueTrial struct {
	*node

	rng      *rand.Rand
	metadata m // of the queue
	actions  []func(*queueTrial)
	log      []string

	last    *recount
	applied int // the entries of the group at that recount

	running, ended []sent         // deliveries
	entries        map[string]int // the length of the journal, by ack subject
	emitted        map[string]int // the number of the next line, by ack subject
	followers      map[uint64]*follower
	versions       map[string]int // that a pull has named for all tasks, by inbox
	batch          int            // the number of the newest one
	// The jobs whose times the unfinished requests may change, and those whose events may at any time.
	moved, suspended map[uint64]bool
	deletes          bool // an unfinished request deletes a consumer
	tenantChanges    int  // the unfinished requests that change a tenant
	injects          bool // the trial has indexes rebuilt
	held             bool // proposals wait for the trial
}

var (
	trialTasks    = []string{"a", "b", "c", "undo"}
	trialServices = []string{"U", "V"}
	trialDelays   = []string{"0s", "300ms", "1s", "2s", "1m"}
)

// trialActions has each action with its usual weight.
var trialActions = []struct {
	weight int
	run    func(*queueTrial)
}{
	{24, (*queueTrial).publish},
	{2, (*queueTrial).publishMany},
	{14, (*queueTrial).pull},
	{20, (*queueTrial).reply},
	{2, (*queueTrial).replyLate},
	{6, (*queueTrial).replyWithOptions},
	{3, (*queueTrial).killParent},
	{3, (*queueTrial).removeJobs},
	{1, (*queueTrial).undo},
	{10, (*queueTrial).changeJob},
	{3, (*queueTrial).inspect},
	{5, (*queueTrial).followAny},
	{2, (*queueTrial).changeSchedule},
	{6, (*queueTrial).declare},
	{6, (*queueTrial).configure},
	{6, (*queueTrial).configureTenant},
	{3, (*queueTrial).erase},
	{3, (*queueTrial).replaceConsumer},
	{3, (*queueTrial).changeStream},
	{3, (*queueTrial).redrive},
	{8, (*queueTrial).wait},
	{5, (*queueTrial).disturb},
}

func pick[T any](r *queueTrial, values ...T) T { return values[r.rng.IntN(len(values))] }

func (r *queueTrial) oneIn(n int) bool { return r.rng.IntN(n) == 0 }

func (r *queueTrial) note(format string, args ...any) {
	r.log = append(r.log, time.Now().Format("04:05.000 ")+fmt.Sprintf(format, args...))
}

func (r *queueTrial) fail(format string, args ...any) {
	r.T.Helper()
	r.T.Fatalf("%s\nafter these steps:\n%s", fmt.Sprintf(format, args...), strings.Join(r.log, "\n"))
}

func (r *queueTrial) send(subject string, headers []string, body string) {
	r.note("%s %q %q", subject, headers, body)
	block := ""
	if len(headers) > 0 {
		block = header(headers...)
	}
	r.Send(subject, block, body)
}

func (r *queueTrial) request(verb string, body m) {
	text, _ := json.Marshal(body)
	if body == nil {
		text = nil
	}
	r.send("$JS.API."+verb, nil, string(text))
}

// seq returns a job that is stored, often a running one, and sometimes one that has ended.
func (r *queueTrial) seq() (seq uint64) {
	defer func() { r.moved[seq] = true }()
	if len(r.running) > 0 && r.oneIn(3) {
		return r.Seqs([]sent{pick(r, r.running...)})[0]
	}
	stored := slices.Sorted(maps.Keys(r.last.jobs))
	if len(stored) == 0 {
		return 1
	}
	if r.oneIn(8) {
		return 1 + r.rng.Uint64N(stored[len(stored)-1])
	}
	return pick(r, stored...)
}

func (r *queueTrial) consumer() string {
	if len(r.last.indexes) == 0 {
		return "W"
	}
	return pick(r, slices.Sorted(maps.Keys(r.last.indexes))...)
}

func (r *queueTrial) batchName() string { return fmt.Sprint("b", max(r.batch-r.rng.IntN(3), 0)) }

func (r *queueTrial) jobHeaders() (headers []string) {
	add := func(oneIn int, pairs ...string) bool {
		added := r.oneIn(oneIn)
		if added {
			headers = append(headers, pairs...)
		}
		return added
	}
	if r.metadata[jsapi.MetaKeyFrom] == nil {
		add(2, jsapi.HdrJobKey, pick(r, "k", "k", "l"))
	}
	add(3, jsapi.HdrJobTenant, pick(r, "t", "u"))
	add(3, jsapi.HdrJobPriority, pick(r, "0", "5", "9"))
	add(4, jsapi.HdrJobDelay, pick(r, append(trialDelays, "forever")...))
	add(6, jsapi.HdrJobMaxAttempts, pick(r, "1", "2", "9"))
	add(12, jsapi.HdrJobTimeout, "1s")
	add(12, jsapi.HdrJobBackoff, "1s,1m")
	add(10, jsapi.HdrTTL, pick(r, "3s", "2m"))
	if add(6, jsapi.HdrJobUnique, pick(r, "x", "y")) && add(2, jsapi.HdrJobReplace, "true") {
		add(2, jsapi.HdrJobMaxDelay, "1s")
	}
	if r.metadata[jsapi.MetaHistory] == nil {
		return headers
	}
	if add(8, jsapi.HdrJobID, fmt.Sprint("id", r.rng.IntN(6))) {
		add(2, jsapi.HdrJobReuseID, "true")
	} else {
		add(12, "X-Holdfast-Alias", "alias")
	}
	add(4, "X-Holdfast-Failure-Task", "true")
	if add(7, jsapi.HdrJobAfter, r.batchName()) {
		add(3, jsapi.HdrJobOnFailure, "run")
		r.batch++
	}
	if add(4, jsapi.HdrJobBatch, fmt.Sprint("b", r.batch)) && len(r.running) > 0 {
		add(3, jsapi.HdrJobParent, pick(r, r.running...).Reply, jsapi.HdrJobPosition, pick(r, "0", "1", "2"))
	}
	return headers
}

func (r *queueTrial) publish() { r.send("s."+pick(r, trialTasks[:3]...), r.jobHeaders(), "x") }

// publishMany stores several jobs in one envelope.
func (r *queueTrial) publishMany() {
	a, b, c := r.jobHeaders(), r.jobHeaders(), r.jobHeaders()
	switch r.rng.IntN(3) {
	case 0:
		r.note("an atomic publish of %q, %q and %q", a, b, c)
		r.Atomically(a, b, c)
	case 1:
		body := ingresstest.Fields(ingresstest.Lines(a...), "x", ingresstest.Lines(b...), "x", ingresstest.Lines(c...), "x")
		r.send("s."+pick(r, trialTasks[:3]...), []string{"Holdfast-Jobs", "3", jsapi.HdrMsgID, fmt.Sprint(len(r.log))}, body)
	default:
		r.together(r.publish, r.publish, r.publish, r.publish)
	}
}

// makeBusy stores and removes so many jobs at once that the default consumer keeps its next changes in a journal.
func (r *queueTrial) makeBusy() {
	r.note("a burst of jobs")
	r.Burst(300, func(i int) (string, string) { return "s.burst", header(jsapi.HdrJobTenant, strconv.Itoa(i)) })
	r.request("STREAM.PURGE.S", m{"filter": "s.burst"})
}

// together lets the engine receive the messages of some actions in one turn.
func (r *queueTrial) together(actions ...func()) {
	r.note("in one turn:")
	goOn := r.Stall()
	for _, action := range actions {
		action()
	}
	goOn()
	r.note("the turn ends")
}

func (r *queueTrial) pull() {
	body := m{"batch": pick(r, 1, 1, 2, 5), "holdfast_workflows": !r.oneIn(4)}
	if r.oneIn(3) {
		body["expires"] = 2 * time.Second
	} else {
		body["no_wait"] = true
	}
	if !r.oneIn(3) {
		body["holdfast_worker"] = pick(r, "ada", "bob")
	}
	r.pullWithVersion(r.consumer(), body, pick(r, 0, 1, newestVersion))
}

func (r *queueTrial) reply() {
	if len(r.running) == 0 {
		r.pull()
		return
	}
	i := r.rng.IntN(len(r.running))
	job := r.running[i]
	if !r.replyTo(job) {
		r.running, r.ended = slices.Delete(r.running, i, i+1), append(r.ended, job)
	}
}

func (r *queueTrial) replyLate() {
	if len(r.ended) > 0 {
		r.replyTo(pick(r, r.ended[max(len(r.ended)-6, 0):]...))
	}
}

// replyTo sends a worker's reply, and reports whether the worker keeps the job.
func (r *queueTrial) replyTo(job sent) (keeps bool) {
	delay := pick(r, trialDelays...)
	timeout := pick(r, 0, 500, 60000)
	body := pick(r, "+ACK", "+ACK", "+ACK done", "-NAK", "-NAK", "-NAK failed", "-NAK "+delay, "+TERM", "+SNOOZE "+delay,
		"+WPI", "+WPI 1m", "+WAIT "+r.batchName(), "+SIGNAL go "+pick(r, "1s", "forever"), "+RESTART {}\ny", "+WAKE 5",
		doneOrRestart,
		fmt.Sprintf(`+AWAIT {"suspend":true,"waits":[{"name":"w","signals":["go"],"topics":["t"],"timeout":%d,"retry":%v}]}`,
			timeout, r.oneIn(2)),
		fmt.Sprintf(`+AWAIT {"suspend":true,"waits":[{"name":"w","batch":%q,"timeout":%d}]}`, r.batchName(), timeout),
		"") // the worker crashes
	if body == "" {
		return false
	}
	if strings.HasPrefix(body, "+AWAIT") || strings.HasPrefix(body, "+WAKE") {
		r.suspended[r.Seqs([]sent{job})[0]] = true
	}
	keeps = strings.HasPrefix(body, "+WPI")
	var headers []string
	if r.metadata[jsapi.MetaHistory] != nil {
		switch r.rng.IntN(8) {
		case 0:
			headers = saving(strings.Repeat("v", pick(r, 2, 2000)))
		case 1:
			headers = []string{"X-Holdfast-Outcome", pick(r, "cancelled", "replaced"), jsapi.HdrJobProgress, "half"}
		case 2, 3:
			body = fmt.Sprintf("+JOURNAL {\"at\":%d,\"count\":1,\"progress\":%v}\nstep\n%s", r.entries[job.Reply], r.oneIn(2), body)
			r.entries[job.Reply]++
		}
	}
	if r.oneIn(6) {
		headers = append(headers, hdrHold, pick(r, "tenant ", "tenant ", "queue ")+pick(r, "300ms", "2s", "10s", "1h"))
	}
	headers = r.withOutput(job.Reply, headers)
	if ack, _ := jsapi.ParseAckReply(job.Reply); r.oneIn(6) {
		coalesced := ingresstest.Fields(job.Reply, ingresstest.Lines(headers...), body)
		r.send("$JS.ACK.S."+ack.Consumer+".many", []string{"Holdfast-Jobs", "1"}, coalesced)
	} else {
		r.send(job.Reply, headers, body)
	}
	return keeps
}

func (r *queueTrial) changeJob() {
	switch seq := r.seq(); r.rng.IntN(15) {
	case 0, 1, 2:
		r.request("JOB.RUN.S", m{"seq": seq, "delay": pick(r, trialDelays...)})
	case 3, 12, 13:
		r.request("JOB.CANCEL.S", m{"seq": seq, "children": r.oneIn(2)})
	case 4:
		r.request("JOB.CANCEL.S", m{"batch": r.batchName(), "children": r.oneIn(2)})
	case 5:
		r.request("JOB.FINISH.S", m{"seq": seq})
	case 6:
		r.request("JOB.SKIP.S", m{"seq": seq})
	case 7:
		r.request("JOB.FORGET.S", m{"seq": seq, "step": "step"})
	case 8, 9:
		r.request("JOB.SIGNAL.S", m{"seq": seq, pick(r, "name", "topic"): pick(r, "go", "go", "t")})
	case 10:
		r.request("JOB.BULK.S", m{
			"action": pick(r, "run", "run", "cancel"), "seqs": []uint64{seq, r.seq(), r.seq()}, "children": r.oneIn(4),
		})
	case 11:
		r.request("STREAM.MSG.DELETE.S", m{"seq": seq})
	default:
		r.request("STREAM.RELEASE.S", pick(r, m{"all": true}, m{"key": "k"}))
	}
}

func (r *queueTrial) inspect() {
	switch state := pick(r, "ready", "delayed", "blocked", "waiting", "running", "dead"); r.rng.IntN(7) {
	case 0:
		r.request("JOB.INFO.S", m{"seq": r.seq(), "wait": "2s"})
	case 1:
		r.request("JOB.INFO.S", m{"seqs": []uint64{r.seq(), r.seq()}})
	case 2:
		r.request("JOB.LIST.S", m{"view": pick(r, "retrying", "next", "summary", "pending")})
	case 3:
		r.request("JOB.RESULTS.S", m{"batch": r.batchName()})
	case 4:
		r.request(pick(r, "JOB.STATS.S", "JOB.WORKERS.S"), nil)
	default:
		r.request(pick(r, "JOB.LIST.S", "JOB.SEARCH.S"), m{"state": state})
	}
}

func (r *queueTrial) changeSchedule() {
	if r.oneIn(2) {
		r.request("JOB.SCHEDULE.S", m{"name": "often", "action": pick(r, "delete", "pause", "resume", "run")})
		return
	}
	r.request("JOB.SCHEDULE.S", m{
		"name": "often", "pattern": "@every 20s", "subject": "s." + pick(r, trialTasks...), "overlap": r.oneIn(3),
	})
}

func (r *queueTrial) declare() {
	if r.oneIn(4) {
		tasks := m{}
		for _, task := range trialTasks[:3] {
			tasks[task] = pick(r, nil, m{"task": "undo"}, m{"task": "undo"})
		}
		r.request("JOB.DECLARE.S", m{"failure_tasks": tasks})
		return
	}
	service := pick(r, trialServices...)
	tasks := []string{pick(r, trialTasks...), pick(r, trialTasks...), "only-" + service}
	r.request("JOB.DECLARE.S", m{"service": service, "tasks": tasks[r.rng.IntN(2):]})
}

func (r *queueTrial) configure() {
	body := m{}
	if x := r.last.indexes[r.consumer()]; x != nil && len(x.filters) > 0 {
		body["service"] = x.name
		if !r.oneIn(4) {
			body["release"] = []string{strings.TrimPrefix(pick(r, x.filters...), "s.")}
		}
	}
	if r.oneIn(2) {
		body["queue"] = pick(r, m{"max_msgs": 1 + r.rng.IntN(len(r.last.jobs)+1)}, m{"max_bytes": 1000}, m{"max_msgs": -1, "max_bytes": -1},
			m{"max_msgs": -1, "max_bytes": -1}, m{jsapi.MetaKeyPriority: pick[any](r, "true", nil)})
	}
	if r.oneIn(2) {
		body["consumer"] = pick(r, m{"max_deliver": pick(r, 1, 2, 30)}, m{"max_ack_pending": pick(r, 2, 100)},
			m{"ack_wait": pick(r, time.Second, 20*time.Second)}, m{jsapi.MetaRetryMax: pick(r, "0s", "1s", "1m")},
			m{jsapi.MetaTenantMaxRunning: pick[any](r, "1", nil)}, m{jsapi.MetaRate: pick[any](r, "2/s", nil)},
			m{jsapi.MetaTenantRate: pick[any](r, "1/s", nil)}, m{jsapi.MetaRate: "1/s", jsapi.MetaBurst: pick[any](r, "3", nil)},
			m{jsapi.MetaTenantRate: "1/2s", jsapi.MetaTenantBurst: pick[any](r, "3", nil)})
	}
	if r.oneIn(3) {
		body["lift_hold"] = pick(r, "", "", "t", "u")
	}
	if r.oneIn(5) {
		body["paused"] = r.oneIn(3)
	}
	r.request("JOB.CONFIGURE.S", body)
}

func (r *queueTrial) replaceConsumer() {
	if !r.oneIn(3) {
		r.deletes = true
		r.request("CONSUMER.DELETE.S."+r.consumer(), nil)
		return
	}
	name, config := "W", m{"ack_policy": "explicit", "ack_wait": 5 * time.Second, "max_deliver": 3}
	if r.oneIn(3) {
		name, config["filter_subject"] = "F", "s.c"
	}
	config["durable_name"] = name
	r.request("CONSUMER.DURABLE.CREATE.S."+name, m{"stream_name": "S", "config": config})
}

func (r *queueTrial) queueConfig() m {
	return m{
		"name": "S", "subjects": []string{"s.>"}, "retention": "workqueue", "metadata": r.metadata, "allow_atomic": true,
		"allow_msg_ttl": true, "discard": pick(r, "old", "old", "new"), "max_msgs": pick(r, -1, -1, 8, 20),
		"max_msgs_per_subject": pick(r, -1, -1, -1, 3), "max_age": pick(r, 0, 0, 0, 90*time.Second), "duplicate_window": time.Second,
	}
}

func (r *queueTrial) changeStream() {
	switch r.rng.IntN(4) {
	case 0:
		r.request("STREAM.PURGE.S", pick(r, nil, m{"filter": "s.a"}, m{"keep": 3}, m{"seq": r.seq()}))
	case 1:
		r.request("STREAM.UPDATE.S", r.queueConfig())
	default: // while the dead letters are full, dead jobs stay in the queue
		r.request("STREAM.UPDATE.D", m{
			"name": "D", "discard": "new", "metadata": m{jsapi.MetaDeadLetterFor: "S"}, "max_bytes": pick(r, 1, -1),
		})
	}
}

func (r *queueTrial) redrive() {
	if r.oneIn(8) {
		r.request("STREAM.PURGE.D", m{"keep": r.rng.IntN(3)})
		return
	}
	r.request("STREAM.REDRIVE.S", m{
		"limit": pick(r, 1, 5), "force": r.oneIn(2), "restart": r.oneIn(4), "relatives": !r.oneIn(4),
		"filter": pick(r, "", "s.a", "s.b"),
	})
}

func (r *queueTrial) wait() {
	d := pick(r, 100*time.Millisecond, 700*time.Millisecond, time.Second, 2*time.Second, 6*time.Second, 31*time.Second)
	r.note("%v pass", d)
	pass(d)
}

// disturb changes the leader, or how the next steps reach the engine and the log.
func (r *queueTrial) disturb() {
	switch r.rng.IntN(6) {
	case 0:
		r.changeLeader()
	case 1:
		r.note("the next deliveries cannot be sent")
		r.Hub.Leaf.FailDeliveries(os.ErrClosed)
		r.pull()
		r.Hub.Leaf.FailDeliveries(nil)
	case 2, 3:
		others := []func(){r.configureTenant, r.publish, r.pull, r.reply, r.reply, r.changeJob, r.declare, r.configure, r.replaceConsumer, r.changeStream}
		r.together(pick(r, others...), pick(r, others...), pick(r, others...))
	default:
		r.note("proposals wait")
		r.Term.Hold()
		r.held = true
	}
}

func (r *queueTrial) changeLeader() {
	r.note("the leader changes")
	r.FailOver()
	r.held = false
}

// settleOne decides the fate of the oldest proposal that waits.
func (r *queueTrial) settleOne() {
	switch fate := r.rng.IntN(12); {
	case r.Term.Pending() == 0 || fate < 2:
	case fate < 7:
		r.note("a proposal is committed")
		r.Term.Commit()
	case fate < 8:
		r.note("a proposal is rejected")
		r.Term.Reject(record.ErrRefused)
	case fate < 9:
		if r.oneIn(2) {
			r.note("a proposal is committed without the leader")
			r.Term.Lose()
		}
		r.changeLeader()
	default:
		r.commitAll()
	}
}

// commitAll ends the wait of proposals. It recounts the queue after each.
func (r *queueTrial) commitAll() {
	r.note("all proposals are committed")
	for r.Term.Pending() > 0 {
		r.Term.Commit()
		r.check()
	}
	r.Term.Release()
	r.held = false
}

// observe takes the messages that the node has sent.
func (r *queueTrial) observe() {
	link := r.Hub.Leaf
	link.Mu.Lock()
	news := link.Messages
	link.Messages = nil
	link.Mu.Unlock()
	for _, s := range news {
		if s.Subject == "" {
			if strings.Contains(s.Body, `"error":{`) || strings.HasPrefix(s.Body, "-ERR") {
				r.note("    %.200s", s.Body)
			}
			continue
		}
		r.note("    delivered %s", s.Reply)
		r.running = append(r.running, s)
		r.checkVersion(s)
		length, _ := jsapi.HeaderGet([]byte(s.Header), "Holdfast-Journal")
		count, _, _ := strings.Cut(string(length), " ")
		r.entries[s.Reply], _ = strconv.Atoi(count)
	}
}

// check compares the stored index with a recount, and unless proposals wait, the counts that clients get.
func (r *queueTrial) check() {
	r.observe()
	if applied := r.Group.Applied(); applied != r.applied {
		before := r.last
		r.applied, r.last = applied, r.recount()
		if before != nil && !r.deletes {
			r.compareJobs(before)
			r.compareHolds(before)
			r.compareTenants(before)
		}
		if len(r.last.problems) > 0 {
			r.fail("%s", strings.Join(r.last.problems, "\n"))
		}
		r.retireDeliveries()
		if !r.held && r.Engine() != nil {
			r.checkCounts()
		}
	}
	if r.Engine() == nil {
		r.fail("the leader has resigned")
	}
	// A rebuild would hide the fault that has caused it.
	inconsistent, rebuilt := r.Server.JobIndexFaults()
	if faults := slices.Concat(inconsistent, rebuilt); len(faults) > 0 && !r.injects {
		r.fail("%v", faults)
	}
	for _, fault := range inconsistent {
		if !strings.Contains(fault, "injected") && !strings.Contains(fault, "interrupted") {
			r.fail("%v", fault)
		}
	}
	if r.Term.Pending() == 0 {
		clear(r.moved)
		r.deletes, r.tenantChanges = false, 0
	}
}

// compareJobs checks that the waiting jobs have kept their attempts, their times and the order of their keys.
func (r *queueTrial) compareJobs(before *recount) {
	waits := func(job *storedJob) bool {
		return job != nil && job.entry != nil && job.entry.place != "lease" && job.entry.flags&isDead == 0
	}
	for seq, job := range r.last.jobs {
		if !waits(before.jobs[seq]) || r.last.selecting(job.subject) == nil {
			continue
		}
		old, entry := before.jobs[seq].entry, cmp.Or(job.entry, &indexedJob{at: uint64(job.Due)})
		if entry.flags&isDead != 0 {
			continue
		}
		fixed := old.at < uint64(jobs.WaitingDueTime) && old.flags&isBackingOff == 0 && !r.moved[seq] && !r.suspended[seq]
		early := fixed && old.at > uint64(time.Now().UnixNano()) && entry.at < old.at
		r.last.expect(!early && entry.deliveries >= old.deliveries, "job %d has changed from %+v to %+v", seq, old, entry)
		if entry.place != "lease" || entry.deliveries > 1 || entry.flags&wasSnoozed != 0 || job.Key == (jobs.Name{}) {
			continue
		}
		for earlier, other := range r.last.jobs {
			overtaken := earlier < seq && other.Key == job.Key && waits(other) && waits(before.jobs[earlier])
			r.last.expect(!overtaken, "job %d has overtaken job %d of its key", seq, earlier)
		}
	}
}

// retireDeliveries moves the deliveries whose leases have ended to those that get late replies.
func (r *queueTrial) retireDeliveries() {
	r.running = slices.DeleteFunc(r.running, func(job sent) bool {
		ack, _ := jsapi.ParseAckReply(job.Reply)
		x := r.last.indexes[ack.Consumer]
		over := x == nil || x.jobs[ack.StreamSeq] == nil || x.jobs[ack.StreamSeq].consumerSeq != ack.ConsumerSeq
		if over {
			r.ended = append(r.ended, job)
		}
		return over
	})
}

func (r *queueTrial) checkCounts() {
	want := map[jsapi.JobState]uint64{jsapi.JobSchedule: r.last.schedules}
	consumers := r.streamReport(engine.ReportQuery{Totals: true}).Consumers
	if len(consumers) != len(r.last.indexes) {
		r.fail("%d consumers are reported, and %d are stored", len(consumers), len(r.last.indexes))
	}
	indexed := 0
	for i := range consumers {
		info, x := &consumers[i], r.last.indexes[consumers[i].Name]
		r.checkHolds(x, info.Holds)
		got := *info.Holdfast
		got.DeadWaitingFor, got.Warnings = "", nil
		wrongPending := info.NumPending != got.Ready+got.Blocked && x.backlog == 0
		if !reflect.DeepEqual(got, x.counts) || info.NumRedelivered != int(x.found.redelivered) || wrongPending ||
			*info.Runnable > got.Running+got.Ready {
			r.fail("%s reports %+v and %d runnable, but the recount is %+v", x.name, got, *info.Runnable, x.counts)
		}
		for state, count := range map[jsapi.JobState]uint64{
			jsapi.JobReady: got.Ready, jsapi.JobDelayed: got.Delayed, jsapi.JobBlocked: got.Blocked,
			jsapi.JobWaiting: got.Waiting, jsapi.JobDead: got.Dead,
		} {
			want[state] += count
		}
		for _, j := range x.jobs {
			if !j.gone && x.backlog == 0 {
				indexed++
			}
			if !j.gone && j.place == "lease" {
				want[jsapi.JobRunning]++
			}
		}
	}
	if indexed == len(r.last.jobs) && !r.injects && r.oneIn(8) {
		maps.DeleteFunc(want, func(_ jsapi.JobState, count uint64) bool { return count == 0 })
		if got := must[jsapi.JobListResponse](r.node, "JOB.LIST.S", m{"view": "counts"}).Counts; !maps.Equal(got, want) {
			r.fail("the queue counts %v, but the recount is %v", got, want)
		}
	}
}

// begin creates the queue. Each trial gives some actions much more weight than usual, and leaves others out.
func (r *queueTrial) begin() {
	for i, action := range trialActions {
		factor := pick(r, 0, 1, 1, 1, 1, 3)
		for range action.weight * max(factor, 1-i) {
			r.actions = append(r.actions, action.run)
		}
	}
	r.metadata = m{jsapi.MetaJobs: "true"}
	for _, setting := range []struct {
		percent    int
		key, value string
	}{
		{85, jsapi.MetaHistory, "H"},
		{85, jsapi.MetaDeadLetter, "D"},
		{60, jsapi.MetaKeyPriority, "true"},
		{15, jsapi.MetaKeyFrom, "subject"},
	} {
		if r.rng.IntN(100) < setting.percent {
			r.metadata[setting.key] = setting.value
		}
	}
	config := r.queueConfig()
	r.note("the queue is %v", config)
	must[jsapi.Response](r.node, "STREAM.CREATE.S", config)
	if r.metadata[jsapi.MetaHistory] != nil {
		r.setHistory("CREATE", nil)
	}
	if r.metadata[jsapi.MetaDeadLetter] != nil {
		deadPair{r.node}.setTarget("CREATE", nil)
	}
	r.CreateConsumer("W", m{"ack_wait": pick(r, 5*time.Second, time.Minute), "max_deliver": 3})
	r.check()
}

// drain runs all jobs to their end. Only those that wait for a time or a batch get help, so a stuck key is noticed.
func (r *queueTrial) drain() {
	r.commitAll()
	r.request("JOB.SCHEDULE.S", m{"name": "often", "action": "delete"})
	r.deletes = true
	r.request("CONSUMER.DELETE.S.F", nil)
	r.request("JOB.DECLARE.S", m{})
	r.request("STREAM.UPDATE.D", m{"name": "D", "discard": "new", "metadata": m{jsapi.MetaDeadLetterFor: "S"}})
	r.request("JOB.CONFIGURE.S", m{"paused": false, "consumer": m{jsapi.MetaRate: nil, jsapi.MetaTenantRate: nil}})
	r.request("JOB.CONFIGURE.S", m{"tenants": m{"t": nil, "u": nil}})
	r.check()
	for idle := 0; len(r.last.jobs) > 0; idle++ {
		if idle == 10 {
			r.fail("the jobs %v never run", slices.Sorted(maps.Keys(r.last.jobs)))
		}
		stored := len(r.last.jobs)
		r.request("STREAM.RELEASE.S", m{"all": true})
		for _, name := range slices.Sorted(maps.Keys(r.last.indexes)) {
			x := r.last.indexes[name]
			for _, seq := range slices.Sorted(maps.Keys(x.jobs)) {
				j := x.jobs[seq]
				longDelayed := j.place == "lane" && j.at > uint64(time.Now().Add(time.Minute).UnixNano())
				if j.place == "dead" || longDelayed {
					r.request("JOB.CANCEL.S", m{"seq": seq})
				}
			}
			r.pullWithVersion(name, m{"batch": 100, "expires": time.Second, "holdfast_workflows": true}, newestVersion)
		}
		for r.observe(); len(r.running) > 0; r.observe() {
			r.send(r.running[0].Reply, nil, "+ACK")
			r.running = r.running[1:]
		}
		pass(31 * time.Second)
		if r.check(); len(r.last.jobs) < stored {
			idle = 0
		}
	}
}

const trialSteps = 200

// trialSeeds returns the seed SEED, or else the first QUEUE_SEEDS.
func trialSeeds(t *testing.T, quick uint64) (seeds []uint64) {
	number := func(name string, otherwise uint64) uint64 {
		if os.Getenv(name) == "" {
			return otherwise
		}
		value, err := strconv.ParseUint(os.Getenv(name), 10, 64)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		return value
	}
	if os.Getenv("SEED") != "" {
		quick = 1
	}
	for i := range number("QUEUE_SEEDS", quick) {
		seeds = append(seeds, number("SEED", 1)+i)
	}
	return seeds
}

// runTrials runs a trial for each seed. If extra is set, it sometimes precedes a step.
func runTrials(t *testing.T, quick uint64, extra func(*queueTrial)) {
	for _, seed := range trialSeeds(t, quick) {
		t.Run(fmt.Sprint("SEED=", seed), func(t *testing.T) {
			t.Parallel()
			var cfg Config
			if seed%2 == 0 || extra != nil {
				cfg.Plan.MaxBytes = 200 // work in steps then takes many envelopes
			}
			if seed%3 == 0 {
				cfg.Plan.InFlight = plan.DefaultInFlight // partial envelopes are pipelined too
			}
			if seed%5 == 0 {
				cfg.Quotas = maxFile(20_000)
			}
			inWorld(t, cfg, func(_ *testing.T, n *node) {
				r := &queueTrial{
					node: n, rng: rand.New(rand.NewPCG(seed, 4)), injects: extra != nil,
					entries: map[string]int{}, versions: map[string]int{}, moved: map[uint64]bool{}, suspended: map[uint64]bool{},
					emitted: map[string]int{}, followers: map[uint64]*follower{},
				}
				r.begin()
				for step := range trialSteps {
					if step == trialSteps/2 && seed%16 == 1 {
						r.makeBusy()
					}
					if extra != nil && r.oneIn(12) {
						extra(r)
					}
					pick(r, r.actions...)(r)
					r.check()
					if r.held {
						r.settleOne()
						r.check()
					}
				}
				r.drain()
				r.checkNothingKept()
				r.checkNoOutputLeft()
			})
		})
	}
}

func TestWholeQueueMatchesARecountAfterEveryStep(t *testing.T) {
	t.Parallel()
	runTrials(t, 16, nil)
}
