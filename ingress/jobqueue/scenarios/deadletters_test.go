package scenarios_test

import (
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// deadPair is a node with the job queue S, whose dead-letter stream is D, and its consumer C.
type deadPair struct{ *node }

// withDeadPair runs a test with S and C, which allows one attempt. D does not exist yet.
func withDeadPair(t *testing.T, cfg Config, f func(t *testing.T, n deadPair)) {
	t.Helper()
	inWorld(t, cfg, func(t *testing.T, node *node) {
		n := deadPair{node}
		n.setQueue("CREATE", nil)
		n.CreateConsumer("C", m{"max_deliver": 1})
		f(t, n)
	})
}

func (n deadPair) set(verb string, cfg, settings m) {
	n.T.Helper()
	for k, v := range settings {
		cfg[k] = v
	}
	must[jsapi.Response](n.node, fmt.Sprint("STREAM.", verb, ".", cfg["name"]), cfg)
}

func (n deadPair) setQueue(verb string, settings m) {
	n.T.Helper()
	n.set(verb, m{
		"name": "S", "subjects": []string{"s.>"}, "retention": "workqueue",
		"metadata": m{jsapi.MetaJobs: "true", jsapi.MetaDeadLetter: "D"},
	}, settings)
}

func (n deadPair) setTarget(verb string, settings m) {
	n.T.Helper()
	n.set(verb, m{"name": "D", "discard": "new", "metadata": m{jsapi.MetaDeadLetterFor: "S"}}, settings)
}

// take publishes one job and returns the ack subject of its delivery.
func (n deadPair) take(subject, hdr, body string) string {
	n.T.Helper()
	stored := n.Reply(n.Publish(subject, hdr, body))
	got := n.Deliveries(n.Pull("C", `{"batch":1,"no_wait":true}`))
	if len(got) != 1 || got[0].Body != body {
		n.T.Fatalf("published %s, and got %+v", stored.Body, got)
	}
	return got[0].Reply
}

// fail publishes jobs with the payloads 0, 1, ... on s.0 and s.1 in turn, and naks them.
func (n deadPair) fail(jobs int) {
	n.T.Helper()
	for i := range jobs {
		n.Hub.Client.Inject(Msg{Subject: fmt.Sprint("s.", i%2), Data: []byte(strconv.Itoa(i))})
	}
	wait()
	got := n.Deliveries(n.Pull("C", fmt.Sprintf(`{"batch":%d,"no_wait":true}`, jobs)))
	if len(got) != jobs {
		n.T.Fatalf("%d deliveries, want %d", len(got), jobs)
	}
	for _, d := range got {
		n.Hub.Client.Inject(Msg{Subject: d.Reply, Data: []byte("-NAK")})
	}
	wait()
}

// messages reads a stream from the store.
func (n deadPair) messages(stream string) (all []record.Message) {
	n.T.Helper()
	row, _ := n.Directory().Row("A", stream)
	store := storeView{Store: n.Group.Store}
	state, err := store.StreamState(row.ID)
	if err == nil {
		err = store.Scan(row.ID, state.FirstSeq, func(seq uint64, body []byte) bool {
			msg, err := record.ParseMessage(seq, append([]byte(nil), body...))
			all = append(all, msg)
			return err == nil
		})
	}
	if err != nil || uint64(len(all)) != state.Messages {
		n.T.Fatalf("%s: read %d of %d messages: %v", stream, len(all), state.Messages, err)
	}
	return all
}

// wantPayloads checks the payloads of a stream, in order and separated by spaces.
func (n deadPair) wantPayloads(stream, want string) {
	n.T.Helper()
	var got []string
	for _, msg := range n.messages(stream) {
		got = append(got, string(msg.Payload))
	}
	if strings.Join(got, " ") != want {
		n.T.Fatalf("%s holds %q, want %q", stream, got, want)
	}
}

// numbers returns the payloads that fail gives to the jobs from one index up to another.
func numbers(from, to int) string {
	var all []string
	for i := from; i < to; i++ {
		all = append(all, strconv.Itoa(i))
	}
	return strings.Join(all, " ")
}

func (n deadPair) wantWaiting(dead uint64, reason string) {
	n.T.Helper()
	got := n.ConsumerInfo("C").Holdfast
	unexpectedReason := dead == 0 && got.DeadWaitingFor != ""
	if got.Dead != dead || !strings.Contains(got.DeadWaitingFor, reason) || unexpectedReason {
		n.T.Fatalf("counts %+v, want %d dead, waiting for %q", got, dead, reason)
	}
}

// wantRedriven checks the reply to a redrive. code is that of its error, or 0.
func (n deadPair) wantRedriven(inbox string, redriven, skipped int, code jsapi.ErrCode) {
	n.T.Helper()
	got := n.Reply(inbox).Body
	if !regexp.MustCompile(fmt.Sprintf(`"redriven":%d,"skipped":%d[,}]`, redriven, skipped)).MatchString(got) ||
		strings.Contains(got, `"error"`) != (code != 0) {
		n.T.Fatalf("replied %s, want %d redriven, %d skipped, error %d", got, redriven, skipped, code)
	}
	if code != 0 {
		n.WantError(inbox, code, "")
	}
}

func (n deadPair) newLeader() {
	n.EndTerm()
	n.Lead()
}

func TestADeadLetterHasItsJobAndItsReason(t *testing.T) {
	t.Parallel()
	withDeadPair(t, Config{}, func(t *testing.T, n deadPair) {
		n.setTarget("CREATE", nil)
		own := []string{"Trace", "t", "Holdfast-Priority", "7"}
		published := time.Now().UTC().Add(time.Second)
		pass(time.Second)
		n.Ack(n.take("s.a", header(own...), "naked"), "-NAK")
		n.Ack(n.take("s.b", "", "terminated"), "+TERM bad\r\nForged: "+strings.Repeat("x", 9000))
		n.take("s.c", "", "abandoned")
		pass(31 * time.Second)

		letter := func(seq int, reason []string, own ...string) string {
			return header(append(append(reason, jsapi.HdrDeadSequence, strconv.Itoa(seq), jsapi.HdrDeadConsumer, "C",
				jsapi.HdrDeadDeliveries, "1",
				jsapi.HdrDeadPublished, published.Add(time.Duration(seq-1)).Format(time.RFC3339Nano)), own...)...)
		}
		detail := ("bad  Forged: " + strings.Repeat("x", 9000))[:jsapi.MaxJobErrorBytes]
		want := []string{
			"s.a naked " + letter(1, []string{jsapi.HdrDeadReason, "nak"}, own...),
			"s.b terminated " + letter(2, []string{jsapi.HdrDeadReason, "term", jsapi.HdrDeadDetail, detail}),
			"s.c abandoned " + letter(3, []string{jsapi.HdrDeadReason, "ack_wait"}),
		}
		var got []string
		for _, msg := range n.messages("D") {
			got = append(got, fmt.Sprintf("%s %s %s", msg.Subject, msg.Payload, msg.Header))
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Fatalf("(-want +got):\n%s", diff)
		}
		if last := n.messages("D")[2]; last.Time < published.Add(30*time.Second).UnixNano() {
			t.Errorf("the letter has the job's timestamp")
		}
		n.wantPayloads("S", "")
		n.wantWaiting(0, "")
	})
}

func TestMovesDoNotInterpretHeaders(t *testing.T) {
	t.Parallel()
	withDeadPair(t, Config{}, func(t *testing.T, n deadPair) {
		n.setQueue("UPDATE", m{"allow_rollup_hdrs": true, "republish": m{"src": "s.>", "dest": "copy.>"}})
		n.setTarget("CREATE", m{"allow_rollup_hdrs": true})
		n.fail(1)
		kept := []string{jsapi.HdrMsgID, "id", jsapi.HdrExpectedLastSeq, "1", jsapi.HdrRollup, "all", "Holdfast-Key", "k"}
		n.Publish("s.a", header(append([]string{"holdfast-delay", "1h"}, kept...)...), "late")
		pass(time.Hour + time.Second)
		n.Ack(n.Deliveries(n.Pull("C", `{"batch":1}`))[0].Reply, "+TERM")
		n.wantPayloads("D", "0 late")

		n.wantRedriven(n.Send(redriveS, "", ""), 2, 0, 0)
		got := n.Deliveries(n.Pull("C", `{"batch":3,"no_wait":true}`))
		if len(got) != 2 || got[0].Header != "" || got[1].Header != header(kept...) || got[1].Subject != "s.a" {
			t.Fatalf("delivered %+v", got)
		}
		if ack, _ := jsapi.ParseAckReply(got[1].Reply); ack.StreamSeq != 4 || ack.Delivered != 1 {
			t.Errorf("not a new job: %+v", ack)
		}
		if copies := n.Hub.Leaf.To("copy.a"); len(copies) != 1 {
			t.Errorf("republished %d times", len(copies))
		}
	})
}

func TestDeadJobsWaitUntilTheTargetCanTakeThem(t *testing.T) {
	t.Parallel()
	withDeadPair(t, Config{}, func(_ *testing.T, n deadPair) {
		wantReason := func(dead uint64, reason string) {
			n.T.Helper()
			pass(time.Second)
			n.wantWaiting(dead, reason)
		}
		remove := func() { must[jsapi.SuccessResponse](n.node, "STREAM.DELETE.D", nil) }
		n.fail(3)
		n.wantWaiting(3, `"D" does not exist`)
		n.setQueue("UPDATE", m{"metadata": m{jsapi.MetaJobs: "true"}})
		wantReason(3, "set its metadata holdfast.dead_letter")
		n.setTarget("CREATE", nil)
		wantReason(3, "has no dead-letter stream")
		remove()
		n.setQueue("UPDATE", nil)
		for _, metadata := range []m{nil, {jsapi.MetaDeadLetterFor: "OTHER"}} {
			n.setTarget("CREATE", m{"metadata": metadata})
			wantReason(3, "not paired")
			remove()
		}
		n.setTarget("CREATE", m{"max_bytes": 100, "discard": "old"})
		wantReason(3, "more than max_bytes")
		n.setTarget("UPDATE", m{"sealed": true})
		wantReason(3, "sealed")
		remove()
		n.setTarget("CREATE", m{"max_msgs": 1})
		wantReason(2, "maximum messages")
		n.setTarget("UPDATE", nil)
		n.newLeader()
		n.wantPayloads("D", "0 1 2") // no request has touched either stream
		n.wantWaiting(0, "")
	})
}

func TestATargetThatDiscardsOldEvictsButNotForALetterThatCannotFit(t *testing.T) {
	t.Parallel()
	withDeadPair(t, Config{}, func(_ *testing.T, n deadPair) {
		n.setTarget("CREATE", m{"discard": "old", "max_msgs": 2, "max_bytes": 1000, "max_age": time.Minute})
		n.fail(3)
		n.wantPayloads("D", "1 2")
		n.Ack(n.take("s.a", "", strings.Repeat("x", 900)), "-NAK")
		n.Ack(n.take("s.a", "", "small"), "-NAK")
		pass(time.Second)
		n.wantPayloads("D", "2 small")
		n.wantWaiting(1, "job 4 needs")
		must[jsapi.SuccessResponse](n.node, "STREAM.MSG.DELETE.S", m{"seq": 4})
		n.newLeader()
		pass(2 * time.Minute)
		n.wantPayloads("D", "")
	})
}

func TestMovesNeedQuotaOnlyForTheirHeaders(t *testing.T) {
	t.Parallel()
	withDeadPair(t, Config{Quotas: maxFile(1000)}, func(_ *testing.T, n deadPair) {
		n.setTarget("CREATE", nil)
		small, large := strings.Repeat("x", 700), strings.Repeat("y", 200)
		first, second := n.take("s.a", "", small), n.take("s.a", "", large)
		n.Server.SetQuotas(maxFile(800)) // moves may exceed it by a quarter
		n.Ack(first, "-NAK")
		n.wantWaiting(1, "resource limits")
		n.Ack(second, "+ACK")
		pass(time.Second)
		n.wantPayloads("D", small)
		n.Server.SetQuotas(maxFile(1000))
		n.wantRedriven(n.Send(redriveS, "", ""), 1, 0, 0)
		n.WantSpaceFor(2)
	})
}

// Each envelope of the moves is refused, lost or applied without the leader learning of it.
func TestEachJobMovesOnceThroughRebuildsAndLeaderChanges(t *testing.T) {
	t.Parallel()
	const jobs = 450
	withDeadPair(t, Config{}, func(t *testing.T, n deadPair) {
		// disturb leaves each of the first envelopes of a move to another fate.
		disturb := func() {
			t.Helper()
			n.Term.Reject(record.ErrRefused)
			n.Term.Commit()
			before := len(n.messages("S"))
			p := n.Term.Take()
			if err := n.Group.Apply(p.Entry, n.Term.Number()); err != nil {
				t.Fatal(err)
			}
			queued := len(n.messages("S"))
			if letters := len(n.messages("D")); queued+letters != jobs || queued == before || queued == 0 || letters == 0 {
				t.Fatalf("after two steps, %d jobs and %d letters", queued, letters)
			}
			n.newLeader()
		}
		n.setTarget("CREATE", m{"max_msgs": 50})
		n.fail(jobs)
		n.wantWaiting(jobs-50, "maximum messages")
		n.Ack(n.take("s.a", "", "work continues"), "+ACK")

		n.setTarget("UPDATE", nil)
		n.Term.Hold()
		pass(time.Second)
		disturb()
		n.wantPayloads("D", numbers(0, jobs))
		n.wantWaiting(0, "")

		n.Term.Hold()
		inbox := n.Send(redriveS, "", "")
		disturb()
		n.wantRedriven(inbox, jobs, 0, 0)
		n.wantPayloads("S", numbers(0, jobs))
		n.wantPayloads("D", "")
		if got := n.ConsumerInfo("C").Holdfast; !reflect.DeepEqual(*got, jsapi.JobCounts{Ready: jobs}) {
			t.Errorf("counts %+v", got)
		}
		n.newLeader()
		n.Reply(inbox) // the finished redrive has left no row
	})
}

func TestARedriveExcludesOthersAndIgnoresLaterLetters(t *testing.T) {
	t.Parallel()
	withDeadPair(t, Config{}, func(_ *testing.T, n deadPair) {
		n.setTarget("CREATE", nil)
		n.fail(300)
		later := n.take("s.a", "", "later")
		n.Term.Hold()
		first, second := n.Send(redriveS, "", ""), n.Send(redriveS, "", "")
		n.Ack(later, "-NAK")
		n.Term.Release()
		n.WantError(second, jsapi.CodeBadRequest, "another redrive")
		n.wantRedriven(first, 300, 0, 0)
		n.wantPayloads("D", "later")
		n.wantRedriven(n.Send(redriveS, "", "{}"), 1, 0, 0)
	})
}

func TestARedriveEndsWhenItsSourceIsDeleted(t *testing.T) {
	t.Parallel()
	withDeadPair(t, Config{}, func(_ *testing.T, n deadPair) {
		n.setTarget("CREATE", nil)
		n.fail(130)
		n.Term.Hold()
		inbox := n.Send(redriveS, "", "")
		n.Send("$JS.API.STREAM.DELETE.D", "", "")
		n.Term.Release()
		n.wantRedriven(inbox, 128, 0, jsapi.CodeBadRequest)
		n.newLeader()
		n.Reply(inbox)
		n.setTarget("CREATE", nil)
		n.wantRedriven(n.Send(redriveS, "", ""), 0, 0, 0)
	})
}

func TestARedriveSelectsLetters(t *testing.T) {
	t.Parallel()
	withDeadPair(t, Config{}, func(_ *testing.T, n deadPair) {
		n.setTarget("CREATE", m{"retention": "workqueue"})
		n.fail(8)
		n.newLeader()
		for _, step := range []struct {
			body  string
			moved int
			left  string
		}{
			{`{"seq":3}`, 1, "0 1 3 4 5 6 7"},
			{`{"seq":3}`, 0, "0 1 3 4 5 6 7"},
			{`{"seq":99}`, 0, "0 1 3 4 5 6 7"},
			{`{"seq":1,"filter":"s.1"}`, 0, "0 1 3 4 5 6 7"},
			{`{"filter":"*.1","limit":2}`, 2, "0 4 5 6 7"},
			{`{"filter":"s.0"}`, 3, "5 7"},
			{`{"limit":1}`, 1, "7"},
		} {
			n.wantRedriven(n.Send(redriveS, "", step.body), step.moved, 0, 0)
			n.wantPayloads("D", step.left)
		}
		n.wantPayloads("S", "2 1 3 0 4 6 5")
	})
}

func TestARedriveReportsTheSequencesOfItsJobs(t *testing.T) {
	t.Parallel()
	withDeadPair(t, Config{}, func(t *testing.T, n deadPair) {
		n.setTarget("CREATE", nil)
		n.fail(300)
		for _, step := range []struct {
			body        string
			first, last uint64
		}{{`{"seq":3}`, 301, 301}, {`{"seq":3}`, 0, 0}, {`{}`, 302, 600}} {
			got := must[jsapi.RedriveResponse](n.node, "STREAM.REDRIVE.S", step.body)
			if got.FirstSeq != step.first || got.LastSeq != step.last {
				t.Errorf("%s: replied %+v, want the jobs %d to %d", step.body, got, step.first, step.last)
			}
		}
	})
}

func TestARedriveKeepsLettersThatTheQueueRejects(t *testing.T) {
	t.Parallel()
	withDeadPair(t, Config{}, func(_ *testing.T, n deadPair) {
		n.setTarget("CREATE", nil)
		large := strings.Repeat("x", 100)
		for _, job := range [][3]string{
			{"s.a", header("Holdfast-Unique", "u"), "unique"},
			{"s.a", header("Holdfast-Unique", "u"), "twin"},
			{"s.gone", "", "subject"},
			{"s.a", "", large},
			{"s.a", header("Holdfast-Priority", "9"), "urgent"},
			{"s.to.b", "", "transformed"},
		} {
			n.Ack(n.take(job[0], job[1], job[2]), "+TERM")
		}
		n.setQueue("UPDATE", m{
			"subjects": []string{"s.a", "in.*"}, "max_msg_size": 99,
			"subject_transform": m{"src": "in.*", "dest": "s.to.{{wildcard(1)}}"},
			"metadata":          m{jsapi.MetaJobs: "true", jsapi.MetaDeadLetter: "D", jsapi.MetaMaxPriority: "8"},
		})
		n.wantRedriven(n.Send(redriveS, "", `{"limit":2}`), 2, 4, 0)
		n.wantPayloads("S", "unique transformed")
		n.wantPayloads("D", "twin subject "+large+" urgent")
	})
}

func TestARedriveStopsAtAFullQueueAndEvictsNothing(t *testing.T) {
	t.Parallel()
	for setting, limit := range map[string]int{"max_msgs": 2, "max_msgs_per_subject": 1, "max_bytes": 70} {
		withDeadPair(t, Config{}, func(_ *testing.T, n deadPair) {
			n.setTarget("CREATE", nil)
			n.fail(4)
			n.setQueue("UPDATE", m{setting: limit, "discard": "old"})
			n.wantRedriven(n.Send(redriveS, "", ""), 2, 0, jsapi.CodeStreamStoreFailed)
			n.wantPayloads("S", "0 1")
			n.wantPayloads("D", "2 3")
		})
	}
}

func TestBadRedrivesAndForgedLettersAreRejected(t *testing.T) {
	t.Parallel()
	withDeadPair(t, Config{}, func(_ *testing.T, n deadPair) {
		n.WantError(n.Send(redriveS, "", ""), jsapi.CodeBadRequest, `"D" does not exist`)
		n.setTarget("CREATE", m{"deny_delete": true})
		n.fail(1)
		for _, body := range []string{`{`, `{"limit":-1}`, `{"subject":"s.0"}`} {
			n.WantError(n.Send(redriveS, "", body), jsapi.CodeInvalidJSON, "")
		}
		for _, filter := range []string{"s..a", "s.>.a", strings.Repeat("x", 16<<10+1)} {
			n.WantError(n.Send(redriveS, "", `{"filter":"`+filter+`"}`), jsapi.CodeBadRequest, "invalid filter")
		}
		n.WantError(n.Send(redriveS, "", ""), jsapi.CodeBadRequest, "deny_delete")
		must[jsapi.Response](n.node, "STREAM.CREATE.P", m{"name": "P"})
		n.WantError(n.Send("$JS.API.STREAM.REDRIVE.P", "", ""), jsapi.CodeBadRequest, "not a job queue")
		n.WantError(n.Send("$JS.API.STREAM.REDRIVE.D", "", ""), jsapi.CodeBadRequest, `its job queue "S"`)
		n.WantError(n.Send("$JS.API.STREAM.REDRIVE.X", "", ""), jsapi.CodeStreamNotFound, "")
		n.WantError(n.Publish("D", "", "x"), jsapi.CodeBadRequest, "accepts no publishes")
		n.WantError(n.Publish("s.a", header(jsapi.HdrDeadReason, "nak"), "x"), jsapi.CodeBadRequest, jsapi.HdrDeadReason)
		n.setQueue("UPDATE", m{"sealed": true})
		n.WantError(n.Send(redriveS, "", ""), jsapi.CodeStreamSealed, "")
		n.wantPayloads("D", "0")
	})
}

func TestJobSettingsAreCheckedByTheServer(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		deadPair{n}.setQueue("CREATE", nil)
		n.CreateConsumer("C", nil)
		n.WantError(n.Send("$JS.API.CONSUMER.CREATE.S.C", "",
			`{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit","filter_subject":"s.a"}}`),
			jsapi.CodeStreamInvalidConfig, "filter subjects")
		n.WantError(n.Send("$JS.API.STREAM.UPDATE.S", "", `{"name":"S","subjects":["s.>"],"retention":"workqueue"}`),
			jsapi.CodeStreamInvalidConfig, jsapi.MetaJobs)
	})
}
