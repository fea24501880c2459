package scenarios_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/output"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func token(step string, value any) m { return m{"topic": "token", "step": step, "value": value} }
func logLine(text string) m          { return m{"topic": "log", "value": text} }
func voidOf(step string) m           { return m{"type": "void", "step": step} }
func onceLine(value string) m {
	return m{"topic": "token", "value": value, "once": fmt.Sprintf("%012s", value)}
}

// emitting returns the header of a reply with lines. keep has the names of steps, separated by spaces.
func emitting(at int, keep string, lines ...m) []string {
	text, _ := json.Marshal(m{"at": at, "keep": strings.Fields(keep), "lines": lines})
	return []string{output.Header, base64.StdEncoding.EncodeToString(text)}
}

func (n *node) emit(job sent, at int, lines ...m) {
	n.T.Helper()
	n.replyWith(job, "+WPI", "", emitting(at, "", lines...)...)
}

func (n *node) startJob(kv ...string) sent {
	n.T.Helper()
	return n.wantWorkflows(n.PublishJob("s.a", kv...).Seq)[0]
}

type outputPage struct {
	jsapi.Response
	output.Page
	Seq        uint64
	End        *jsapi.JobInfo
	Incomplete bool
}

// follower keeps the lines that count, as the protocol tells a client to.
type follower struct {
	seq   uint64
	lines []output.Line
	gap   bool
	last  outputPage
}

func (f *follower) request(n *node, fields string) string {
	return n.sendJobCall("INFO", fmt.Sprintf(`{"seq":%d,"output_after":%d%s}`, f.seq, f.last.Next, fields))
}

func (f *follower) receive(n *node, inbox string) *follower {
	n.T.Helper()
	f.last = outputPage{}
	if err := json.Unmarshal([]byte(n.Reply(inbox).Body), &f.last); err != nil {
		n.T.Fatal(err)
	}
	if f.last.Gap {
		f.gap, f.lines = true, nil
	}
	for _, line := range f.last.Lines {
		if line.Type != "void" {
			f.lines = append(f.lines, line)
			continue
		}
		f.lines = slices.DeleteFunc(f.lines, func(old output.Line) bool {
			return old.Type == "" && old.Topic != "log" && old.Position >= line.From && (line.All || old.Step == line.Step)
		})
	}
	return f
}

func (f *follower) catchUp(n *node) *follower {
	n.T.Helper()
	for more := true; more; {
		more = f.receive(n, f.request(n, "")).last.More
	}
	return f
}

func (f *follower) String() string {
	if f.last.Error != nil {
		return fmt.Sprint("error ", int(f.last.Error.ErrCode))
	}
	var words []string
	if f.gap {
		words = append(words, "...")
	}
	for _, line := range f.lines {
		words = append(words, fmt.Sprintf("%s%.8s", line.Type, strings.Trim(string(line.Value), `"`)))
	}
	if f.last.End != nil {
		words = append(words, string(f.last.End.State))
	}
	if f.last.Incomplete {
		words = append(words, "incomplete")
	}
	return strings.Join(words, " ")
}

func (f *follower) want(n *node, want string) {
	n.T.Helper()
	if got := f.String(); got != want {
		n.T.Fatalf("the follower of job %d has %q, want %q", f.seq, got, want)
	}
}

func (n *node) follow(seq uint64) *follower { return (&follower{seq: seq}).catchUp(n) }

func (n *node) wantOutputBytes(least, most uint64) {
	n.T.Helper()
	if r := n.recount(); len(r.problems) > 0 || r.outputBytes < least || r.outputBytes > most {
		n.T.Fatalf("the output has %d bytes, want %d to %d; %v", r.outputBytes, least, most, r.problems)
	}
}

func TestAFollowerEndsWithTheOutputOfTheTriesThatCounted(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		job, f := n.startJob(), &follower{seq: 1}
		n.emit(job, 0, token("", "run1"), token("a", "a1"))
		n.FailOver()
		n.Replan(func() { n.Send(job.Reply, header(emitting(1, "", token("a", "a1"), logLine("why"))...), "+WPI") })
		f.catchUp(n).want(n, "run1 a1 why")
		n.replyWith(job, "+WPI", "", emitting(3, "a", voidOf("a"), token("a", "a2"), token("b", "b1"))...)
		f.catchUp(n).want(n, "run1 why a2 b1")
		n.confirm(job, "-NAK", "")
		f.catchUp(n).want(n, "why a2")

		frozen := n.WantJobs(1)[0]
		n.emit(frozen, 0, token("b", "b2"), logLine("again"))
		pass(31 * time.Second)
		job = n.WantJobs(1)[0]
		n.replyWith(frozen, "+WPI", jsapi.ReplyErrLeaseLost, emitting(2, "b", logLine("late"))...)
		n.Send(job.Reply, header(emitting(0, "b", token("b", "rejected"))...), appending(7, "", "b"))
		n.confirm(job, "+WPI", "")
		f.catchUp(n).want(n, "why a2 again")
		for range 2 {
			n.replyWith(job, "+ACK 42", "", emitting(0, "b", token("b", "b3"), token("", "run3"), token("loser", "x"))...)
		}
		f.catchUp(n).want(n, "why a2 again b3 run3 done")
		n.follow(1).want(n, f.String())
		if l := f.lines[2]; l.Attempt != 2 || l.Level != "info" || l.Time == 0 || string(f.last.End.Result) != "42" {
			t.Fatalf("the log line is %+v, and the end %+v", l, f.last.End)
		}
	})
}

func TestHowEachEndOfAJobLeavesItsOutput(t *testing.T) {
	t.Parallel()
	lateAck := func(n *node, job sent) {
		pass(31 * time.Second)
		n.replyWith(job, "+ACK", "", emitting(2, "", token("", "late"))...)
	}
	for name, c := range map[string]struct {
		attempts, want string
		silent         bool
		end            func(*node, sent)
	}{
		"term":                    {"3", "log dead", false, func(n *node, job sent) { n.confirm(job, "+TERM", "") }},
		"lost":                    {"1", "log dead", false, func(*node, sent) { pass(31 * time.Second) }},
		"late ack":                {"3", "log a done incomplete", false, lateAck},
		"only a late ack":         {"3", "done incomplete", true, lateAck},
		"recalled letter":         {"1", "log done incomplete", false, lateAck},
		"only a recalled letter":  {"1", "done incomplete", true, lateAck},
		"late ack without output": {"3", "done", true, func(n *node, job sent) { pass(31 * time.Second); n.confirm(job, "+ACK", "") }},
		"skip": {"3", "log done incomplete", false, func(n *node, job sent) {
			n.confirm(job, "+TERM", "")
			n.jobCall("SKIP", m{"seq": 1})
		}},
		"cancel": {"3", "log a bye cancelled", false, func(n *node, job sent) {
			n.jobCall("CANCEL", m{"seq": 1})
			n.Send(job.Reply, header(emitting(2, "", logLine("bye"))...), "-NAK")
		}},
		"purge": {"3", "gap bye cancelled incomplete", false, func(n *node, job sent) {
			n.Call("STREAM.PURGE.S", "")
			n.wantOutputBytes(0, 0)
			n.Send(job.Reply, header(emitting(2, "", logLine("bye"))...), "-NAK")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				job := n.startJob(jsapi.HdrJobMaxAttempts, c.attempts)
				if !c.silent {
					n.emit(job, 0, logLine("log"), token("", "a"))
				}
				c.end(n, job)
				n.follow(1).want(n, c.want)
			})
		})
	}
}

func TestACancelledStepKeepsTheLinesOfItsLastTry(t *testing.T) {
	t.Parallel()
	void := voidOf("s")
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		job := n.startJob()
		n.emit(job, 0, token("s", "a"))
		n.jobCall("CANCEL", m{"seq": 1})
		n.Send(job.Reply, header(emitting(1, "", void, token("s", "b"), token("s", "c"), void)...), "-NAK")
		n.follow(1).want(n, "b c cancelled")
	})
}

func TestAfterATimeoutOnlyAJournalKeepsItsStep(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		task, workflow := n.startJob(jsapi.HdrJobTimeout, "1s"), n.startJob(jsapi.HdrJobTimeout, "1s")
		pass(2 * time.Second)
		lines := emitting(0, "a", token("a", "a"), logLine("slow"))
		n.replyWith(task, "-NAK", "", append(saving("a"), lines...)...)
		n.replyWith(workflow, appending(0, "", "a")+"-NAK", "", lines...)
		n.follow(1).want(n, "slow")
		n.follow(2).want(n, "a slow")
	})
}

func TestOutputThroughReplaysRestartsAndRedrives(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		f := &follower{seq: 1}
		deliver := func(seq uint64, keys string) sent {
			t.Helper()
			job := n.wantWorkflows(seq)[0]
			if got, _ := jsapi.HeaderGet([]byte(job.Header), "Holdfast-Journal-Emitted"); string(got) != keys {
				t.Fatalf("the delivery has the keys %q, want %q", got, keys)
			}
			return job
		}
		const key = "0000000000hi"
		n.replyWith(n.startJob(), "+RESTART {}\nx", "", emitting(0, "a", onceLine("hi"), token("a", "a1"))...)
		n.replyWith(deliver(1, ""), "+SNOOZE 0s", "", emitting(0, "a b", onceLine("hi"), token("a", "a2"), token("b", "b1"))...)
		n.jobCall("FORGET", m{"seq": 1, "step": "a"})
		n.replyWith(deliver(1, key), "+TERM", "", emitting(0, "a", onceLine("hi"), token("a", "a3"), logLine("log"))...)
		f.catchUp(n).want(n, "hi a1 hi b1 a3 log dead")

		n.wantRedrive(m{"forget": []string{"b"}}, 1, jsapi.RedriveSkips{})
		n.replyWith(deliver(2, key), "+TERM", "", emitting(0, "b", onceLine("hi"), token("b", "b2"))...)
		f.catchUp(n).want(n, "hi a1 hi a3 log b2 dead")

		n.wantRedrive(m{"restart": true}, 1, jsapi.RedriveSkips{})
		n.replyWith(deliver(3, ""), "+TERM", "", emitting(0, "", onceLine("hi"))...)
		f.catchUp(n).want(n, "hi a1 log hi dead")

		n.Call("STREAM.PURGE.S", "")
		n.follow(1).want(n, "... dead incomplete")
		n.wantRedrive(m{}, 1, jsapi.RedriveSkips{})
		n.emit(deliver(4, ""), 0, logLine("new"))
		f.catchUp(n).want(n, "... new")
		n.follow(4).want(n, "... new")
	})
}

func TestAResumedChildKeepsWhatItsCancelledRunSaves(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		parent := n.startJob()
		n.wantAnswer(parent, appending(0, cancelsChildren, mapEntry("b", "waiting")), "+SAVED")
		job := n.startJob(child(parent, "b", 0)...)
		n.emit(job, 0, token("a", "a1"))
		n.confirm(parent, "+TERM", "")
		n.Call("STREAM.REDRIVE.S", "{}")
		n.Send(job.Reply, header(emitting(1, "a", token("a", "a2"), token("b", "b1"))...), appending(0, "", "a")+"-NAK")
		for _, next := range slices.SortedFunc(slices.Values(n.fetchWorkflows()), func(a, b sent) int { return strings.Compare(a.Reply, b.Reply) }) {
			n.confirm(next, "+ACK", "")
		}
		n.follow(2).want(n, "a1 a2 done")
	})
}

func TestACancelledRunCannotOverwriteTheOutputOfItsSuccessor(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		parent := n.startJob()
		n.wantAnswer(parent, appending(0, cancelsChildren, mapEntry("b", "waiting")), "+SAVED")
		job := n.startJob(child(parent, "b", 0)...)
		n.emit(job, 0, logLine(tenKB))
		n.confirm(parent, "+TERM", "")
		n.Call("STREAM.REDRIVE.S", "{}")
		n.jobCall("CANCEL", m{"seq": 2, "follow": true})
		n.Send(job.Reply, header(emitting(1, "", logLine("late"+tenKB))...), "-NAK")
		n.follow(2).want(n, "vvvvvvvv cancelled")
		n.wantOutputBytes(10_000, 11_000)
	})
}

func TestAFollowerWaitsOnlyForTheCommitOfItsLines(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		const waits = `,"wait":"10s","output_topics":["token"]`
		job, other, f := n.startJob(), n.startJob(), &follower{seq: 1}
		inbox := f.request(n, waits)
		n.emit(job, 0, logLine("log"))
		n.WantNoReply(inbox, "the line has another topic")
		n.Term.Hold()
		n.Send(job.Reply, header(emitting(1, "", token("", "a"))...), "+WPI")
		n.Send(other.Reply, header(emitting(0, "", token("", "x"))...), "+WPI")
		n.Send(job.Reply, header(emitting(2, "", token("", "b"))...), "+WPI")
		second := f.request(n, waits)
		n.WantNoReply(inbox, "the line is not committed")
		n.WantNoReply(second, "the line is not committed")
		n.Term.Commit()
		f.receive(n, inbox).want(n, "a")
		new(follower).receive(n, second).want(n, "a")
		n.follow(1).want(n, "log a")
		n.Term.Release()

		inbox = f.catchUp(n).request(n, waits)
		pass(11 * time.Second)
		f.receive(n, inbox).want(n, "a b")
		inbox = f.request(n, waits)
		n.confirm(job, "+ACK", "")
		f.receive(n, inbox).want(n, "a b done")
	})
}

func TestAFollowerResumesAtAnyLine(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		job := n.startJob()
		for i := range 20 {
			n.emit(job, 2*i, token("", i), token("", strings.Repeat("x", i*40)))
			pass(time.Millisecond)
		}
		all := n.follow(1).lines
		after := func(position uint64) *follower {
			f := &follower{seq: 1}
			f.last.Next = position
			return f.catchUp(n)
		}
		for i := range 40 {
			after(all[i].Position).want(n, (&follower{lines: all[i+1:]}).String())
		}
		for _, unknown := range []uint64{1, all[21].Position + 1, 1 << 52} {
			after(unknown).want(n, (&follower{gap: true, lines: all}).String())
		}
	})
}

func TestInvalidOutputBecomesAGapAndItsReplyCounts(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		var keys []m
		for i := range 10_001 {
			keys = append(keys, m{"topic": "t", "once": fmt.Sprintf("%012d", i)})
		}
		for reason, headers := range map[string][]string{
			"base64 of":    {output.Header, "{}"},
			"512 KiB":      emitting(0, "", token("", strings.Repeat("x", 513<<10))),
			"64 KiB":       emitting(0, "", token("", strings.Repeat("x", 64<<10))),
			"a topic":      emitting(0, "", m{"topic": "a b"}, m{}),
			"unknown type": emitting(0, "", m{"type": "new"}),
			`"once"`:       emitting(0, "", m{"topic": "t", "once": "abcde\r\nfghij"}),
			"a string":     emitting(0, "", m{"topic": "log", "value": 1}),
			"a level":      emitting(0, "", m{"topic": "log", "value": "", "level": "fatal"}),
			"a time":       emitting(0, "", m{"topic": "log", "value": "", "time": 1e18}),
			"open steps":   emitting(0, "", token(tenKB, 1), token(tenKB+"2", 2)),
			"10,000":       emitting(0, "", keys...),
			"has dropped":  emitting(0, "", m{"type": "gap"}),
			"the worker":   emitting(5, ""),
		} {
			job := n.startJob()
			n.replyWith(job, "+ACK", "", headers...)
			f := n.follow(n.Seqs([]sent{job})[0])
			f.lines = slices.DeleteFunc(f.lines, func(l output.Line) bool { return l.Topic == "t" })
			f.want(n, "gap done incomplete")
			if !strings.Contains(f.lines[0].Reason, reason) {
				t.Errorf("the reason is %q, want %q", f.lines[0].Reason, reason)
			}
		}
		for body, text := range map[string]string{
			`{"seq":1,"output_topics":["a"]}`:                 `needs \"output_after\"`,
			`{"seqs":[1],"output_after":0}`:                   "needs one job",
			`{"seq":1,"output_after":0,"output_topics":[""]}`: "1 to 255 bytes",
		} {
			if got := n.Reply(n.sendJobCall("INFO", body)).Body; !strings.Contains(got, text) {
				t.Errorf("%s got %s", body, got)
			}
		}
	})
}

func TestAJobKeepsItsNewestFourMiB(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		job := n.startJob()
		for i := range 70 {
			n.emit(job, i, token("", fmt.Sprintf("%-65534d", i)))
		}
		n.wantOutputBytes(4<<20-65<<10, 4<<20+1<<10)
		n.confirm(job, "+ACK", "")
		f := n.follow(1)
		if words := strings.Fields(f.String()); !f.gap || len(f.lines) != 63 || words[1] != "7" || words[64] != "done" {
			t.Fatalf("the follower has %q", words)
		}
		n.Call("STREAM.PURGE.H", "")
		pass(6 * time.Second)
		n.wantOutputBytes(0, 0)
	})
}

func TestAFullQueueRemovesTheOutputOfEndedJobsFirst(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{Quotas: maxFile(16 * 35_000)}, nil, func(t *testing.T, n *node) {
		large := func(name string) m { return token("", name+tenKB) }
		first, second, busy, last := n.startJob(), n.startJob(), n.startJob(), n.startJob()
		n.emit(busy, 0, large("1"))
		n.replyWith(second, "+ACK", "", emitting(0, "", large("s"))...)
		n.replyWith(first, "+ACK", "", emitting(0, "", large("f"))...)
		n.emit(busy, 1, large("2"))
		n.follow(2).want(n, "... done")
		n.follow(1).want(n, "fvvvvvvv done")
		n.emit(busy, 2, large("3"))
		n.emit(busy, 3, large("4"))
		n.follow(1).want(n, "... done incomplete")
		n.follow(3).want(n, "... 2vvvvvvv 3vvvvvvv 4vvvvvvv")
		n.replyWith(last, "+ACK", "", emitting(0, "", large("1"), large("2"), logLine("small"))...)
		n.follow(4).want(n, "gap small done incomplete")
		n.wantOutputBytes(30_000, 35_000)
		if len(n.records()) != 3 || n.savedBytes() != 0 {
			t.Fatal("output has evicted a record, or counts against the quota")
		}
	})
}

func TestJobsThatEmitFinishAtAFullQuota(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{Quotas: maxFile(1 << 20)}, nil, func(t *testing.T, n *node) {
		stored := 0
		for n.isAdmitted(n.Publish("s.a", "", tenKB+tenKB)) {
			stored++
		}
		jobs := n.Fetch(100)
		for _, job := range jobs {
			n.replyWith(job, "+WPI", "", append(saving("a"), emitting(0, "a", token("a", tenKB))...)...)
		}
		n.wantOutputBytes(50_000, 64<<10+uint64(stored)*256)
		for _, job := range jobs {
			n.replyWith(job, "+ACK", "", emitting(1, "", logLine(tenKB))...)
		}
		n.WantMessages(0, "after the acks")
	})
}

func TestOutputGivesWayWhenTheDiskFills(t *testing.T) {
	t.Parallel()
	var spare atomic.Int64
	spare.Store(1 << 40)
	withHistory(t, Config{DiskSpare: spare.Load}, nil, func(_ *testing.T, n *node) {
		n.replyWith(n.startJob(), "+ACK", "", emitting(0, "", logLine(tenKB))...)
		job := n.startJob()
		pass(6 * time.Second)
		spare.Store(-1)
		pass(6 * time.Second)
		n.wantOutputBytes(0, 0)
		n.replyWith(job, "+ACK", "", emitting(0, "", logLine("x"))...)
		n.follow(2).want(n, "gap done incomplete")
	})
}

func TestOutputLastsAsLongAsItsRecordOrDeadLetter(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.setHistory("UPDATE", m{"max_age": 3 * time.Minute})
		n.replyWith(n.startJob(), "+TERM", "", emitting(0, "", logLine("why"))...)
		for range 3 {
			n.replyWith(n.startJob(), "+ACK", "", emitting(0, "", logLine(tenKB))...)
		}
		n.Call("STREAM.MSG.DELETE.H", `{"seq":3}`)
		n.FailOver()
		n.WantJobs()
		pass(time.Minute)
		n.wantOutputBytes(20_000, 21_000)
		pass(3 * time.Minute)
		n.wantOutputBytes(1, 200)
		n.follow(1).want(n, "why dead")
		n.follow(2).want(n, "error 10037")
		n.Call("STREAM.PURGE.D", "")
		pass(6 * time.Second)
		n.wantOutputBytes(0, 0)
	})
}
