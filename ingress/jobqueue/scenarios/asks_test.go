package scenarios_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	stored, duplicate, closed = "stored", "duplicate", "closed"
	askTime                   = time.Hour
)

// askID returns the ID of a job's ask with a number.
func askID(seq uint64, number int) string { return fmt.Sprintf("%d-%016d", seq, number) }

func askEntry(id, question string) string {
	return fmt.Sprintf(`{"kind":"ask","name":"pay%s","state":"waiting","ask":%[1]q,"ms":%d}`+"\t%s", id, askTime.Milliseconds(), question)
}

func changingAsk(id, state string) string {
	return fmt.Sprintf(`,"asks":[{"id":%q,"state":%q}]`, id, state)
}

func opening(at int, id string) string {
	return appending(at, changingAsk(id, "open"), askEntry(id, `{"invoice":17}`))
}

func askWait(id string, until time.Time) string {
	return fmt.Sprintf(`{"name":"pay%s","ask":%[1]q,"until":%d}`, id, until.UnixMilli())
}

// beginAsk stores a job that is suspended on its first ask, and returns that ask's ID and wait.
func (n *node) beginAsk(headers ...string) (id, wait string) {
	n.T.Helper()
	seq := n.PublishJob("s.trip", headers...).Seq
	id = askID(seq, 1)
	wait = askWait(id, time.Now().Add(askTime))
	n.confirm(n.wantWorkflows(seq)[0], opening(0, id)+awaiting(wait), "")
	return id, wait
}

func (n *node) sendAnswer(id, value string, headers ...string) string {
	body, _ := json.Marshal(m{"ask": id, "value": []byte(value)})
	block := ""
	if headers != nil {
		block = header(headers...)
	}
	return n.Send("$JS.API.JOB.SIGNAL.S", block, string(body))
}

func (n *node) outcomeOfAnswer(inbox string) string {
	n.T.Helper()
	var reply jsapi.JobAnswerResponse
	body := n.Reply(inbox).Body
	switch err := json.Unmarshal([]byte(body), &reply); {
	case err != nil:
	case reply.Error == nil && reply.Duplicate:
		return duplicate
	case reply.Error == nil:
		return stored
	case reply.Error.Code == 410:
		return reply.Error.Reason
	}
	return body
}

func (n *node) wantOutcome(id, value, want string) {
	n.T.Helper()
	if got := n.outcomeOfAnswer(n.sendAnswer(id, value)); got != want {
		n.T.Fatalf("the answer %.20q to %s is %s, want %s", value, id, got, want)
	}
}

// wantAsks checks all pages of the view "asks".
func (n *node) wantAsks(conditions m, want ...string) (asks []jsapi.JobAsk) {
	n.T.Helper()
	request := m{"view": "asks", "from": uint64(1)}
	for name, value := range conditions {
		request[name] = value
	}
	var got []string
	for request["from"] != uint64(0) {
		page := must[jsapi.JobListResponse](n, "JOB.LIST.S", request)
		for i := range page.Jobs {
			asks = append(asks, page.Jobs[i].Asks...)
		}
		request["from"] = page.Next
	}
	for _, ask := range asks {
		got = append(got, ask.ID)
	}
	if !slices.Equal(got, want) {
		n.T.Fatalf("the open asks are %v, want %v", got, want)
	}
	return asks
}

func TestOneAnswerCountsAndReachesNoOtherAsk(t *testing.T) {
	t.Parallel()
	disturbed(t, func(_ *testing.T, n *node, disturb func()) {
		first, wait := n.beginAsk()
		n.wantHeld(1, jsapi.JobDelayed, jsapi.HeldBySignal)
		disturb()
		n.wantOutcome(askID(1, 2), "early", closed)
		n.wantOutcome(first, "yes", stored)
		n.wantOutcome(first, "no", duplicate)
		n.wantAsks(nil)
		disturb()

		job := n.wantWorkflows(1)[0]
		n.wantEvents(job, awaiting(wait), "pay"+first+" answer yes")
		n.confirm(job, appending(1, changingAsk(first, "answered"), "done")+"+RESTART {}\n", "")
		second := askID(1, 2)
		wait = askWait(second, time.Now().Add(askTime))
		n.confirm(n.wantWorkflows(1)[0], opening(1, second)+awaiting(wait), "")
		n.wantOutcome(first, "yes", duplicate)
		n.wantWorkflows()
		n.wantAsks(nil, second)

		n.wantOutcome(second, "no", stored)
		job = n.wantWorkflows(1)[0]
		n.wantEvents(job, awaiting(wait), "pay"+second+" answer no")
		n.confirm(job, appending(2, changingAsk(second, "answered"), "done")+"+DONE {}\n", "")
		n.wantOutcome(first, "yes", duplicate)
		n.wantOutcome(second, "yes", duplicate)
		n.wantOutcome(askID(1, 3), "yes", closed)
		n.wantJobRows(1)
	})
}

func TestOfTwentyConcurrentAnswersOneCounts(t *testing.T) {
	t.Parallel()
	for committed := range 3 { // the envelopes before the leader's end
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			id, wait := n.beginAsk()
			send := func(i int) string {
				return n.sendAnswer(id, fmt.Sprint(i), "X-Holdfast-Request-Id", fmt.Sprint("r", i))
			}
			n.Term.Hold()
			for i := range 20 {
				send(19 - i)
			}
			for range min(committed, 1) {
				n.Term.Commit()
			}
			if committed < 2 {
				n.FailOver()
			} else {
				n.Term.Release()
			}
			var winners []int
			for i := range 20 { // every sender repeats its request
				switch outcome := n.outcomeOfAnswer(send(i)); outcome {
				case stored:
					winners = append(winners, i)
				case duplicate:
				default:
					t.Fatalf("answer %d is %s", i, outcome)
				}
			}
			if len(winners) != 1 {
				t.Fatalf("the answers %v count", winners)
			}
			n.wantEvents(n.wantWorkflows(1)[0], awaiting(wait), fmt.Sprint("pay", id, " answer ", winners[0]))
		})
	}
}

func TestAnAskCloses(t *testing.T) {
	t.Parallel()
	wake := func(n *node) sent {
		n.jobCall("FORGET", m{"seq": 1, "step": "other"})
		return n.wantWorkflows(1)[0]
	}
	for name, end := range map[string]func(n *node, id string){
		"at its deadline, without a worker": func(n *node, id string) {
			pass(askTime - time.Millisecond)
			n.wantAsks(nil, id)
			pass(time.Millisecond)
		},
		"by a run now":   func(n *node, id string) { n.jobCall("RUN", m{"seq": 1, "wait_name": "pay" + id}) },
		"by a cancel":    func(n *node, _ string) { n.jobCall("CANCEL", m{"seq": 1}) },
		"by an erasure":  func(n *node, _ string) { n.Call("STREAM.PURGE.S", "") },
		"by a forget":    func(n *node, id string) { n.jobCall("FORGET", m{"seq": 1, "step": "pay" + id}) },
		"by a restart":   func(n *node, _ string) { n.confirm(wake(n), "+RESTART {}\n", "") },
		"by a success":   func(n *node, _ string) { n.confirm(wake(n), "+DONE {}\n", "") },
		"by a death":     func(n *node, _ string) { n.confirm(wake(n), "+TERM", "") },
		"by a lost race": func(n *node, id string) { n.wantAnswer(wake(n), appending(2, changingAsk(id, "closed")), "+SAVED") },
		"by an earlier timeout of its wait": func(n *node, id string) {
			n.wantEvents(wake(n), awaiting(askWait(id, time.Now())), "pay"+id+" timeout")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				id, _ := n.beginAsk()
				end(n, id)
				n.wantOutcome(id, "late", closed)
				n.wantAsks(nil)
			})
		})
	}
}

func TestAStoredAnswerOutlastsItsDeadline(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		id, wait := n.beginAsk()
		n.jobCall("RUN", m{"seq": 1, "delay": "2h"})
		pass(90 * time.Minute)
		n.wantOutcome(id, "yes", stored)
		pass(2 * time.Hour)
		n.wantEvents(n.wantWorkflows(1)[0], awaiting(wait), "pay"+id+" answer yes")
	})
}

func TestAnAskOpensAgain(t *testing.T) {
	t.Parallel()
	disturbed(t, func(_ *testing.T, n *node, disturb func()) {
		id, wait := n.beginAsk()
		n.wantOutcome(id, "unreadable", stored)
		n.confirm(n.wantWorkflows(1)[0], appending(1, changingAsk(id, "rejected"), "quarantined")+awaiting(wait), "")
		disturb()
		n.wantOutcome(id, "lost the race", stored)
		job := n.wantWorkflows(1)[0]
		n.wantEvents(job, appending(2, changingAsk(id, "closed"))+`+AWAIT {"waits":[`+wait+`]}`)
		n.confirm(job, "+TERM", "")
		n.wantOutcome(id, "dead", closed)

		n.wantRedrive(m{}, 1, jsapi.RedriveSkips{})
		n.wantOutcome(id, "not awaited", closed)
		n.confirm(n.wantWorkflows(2)[0], awaiting(wait), "")
		disturb()
		if ask := n.wantAsks(nil, id)[0]; string(ask.Question) != `{"invoice":17}` {
			n.T.Errorf("the ask is %+v", ask)
		}
		n.wantOutcome(id, "yes", stored)
		n.wantEvents(n.wantWorkflows(2)[0], awaiting(wait), "pay"+id+" answer yes")
	})
}

func TestASuspensionClosesTheAsksThatItLacks(t *testing.T) {
	t.Parallel()
	disturbed(t, func(_ *testing.T, n *node, disturb func()) {
		id, wait := n.beginAsk()
		suspendOn := func(wait string) {
			n.jobCall("FORGET", m{"seq": 1, "step": "quote"})
			n.confirm(n.wantWorkflows(1)[0], awaiting(wait), "")
			disturb()
		}
		suspendOn(`{"name":"quote","retry":true,"timeout":600000}`)
		n.wantAsks(nil, id)
		suspendOn(`{"name":"elsewhere","signals":["go"]}`)
		n.wantAsks(nil)
		n.wantOutcome(id, "no", closed)

		suspendOn(wait)
		n.wantOutcome(id, "yes", stored)
		suspendOn(`{"name":"elsewhere","signals":["go"]}`)
		n.jobCall("SIGNAL", m{"seq": 1, "name": "go"})
		n.wantEvents(n.wantWorkflows(1)[0], awaiting(wait), "pay"+id+" answer yes")
	})
}

func TestARedriveKeepsOpenAsksUnlessItRestarts(t *testing.T) {
	t.Parallel()
	for restart, want := range map[bool]string{false: stored, true: closed} {
		withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
			n.PublishJob("s.trip")
			n.confirm(n.wantWorkflows(1)[0], opening(0, askID(1, 1))+"+TERM", "")
			n.wantOutcome(askID(1, 1), "yes", closed)
			n.wantRedrive(m{"restart": restart}, 1, jsapi.RedriveSkips{})
			n.wantOutcome(askID(1, 1), "yes", want)
		})
	}
}

func TestOpenAsksAreListedByTenant(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		asked := time.Now()
		first, _ := n.beginAsk(jsapi.HdrJobTenant, "acme")
		n.PublishJob("s.plain", jsapi.HdrJobDelay, "1h")
		second, _ := n.beginAsk(jsapi.HdrJobTenant, "zeta")
		n.PublishJob("s.trip", jsapi.HdrJobTenant, "acme")
		running := askID(4, 1)
		n.wantAnswer(n.wantWorkflows(4)[0], opening(0, running), "+SAVED")

		ask := n.wantAsks(m{"limit": 1}, first, second, running)[0]
		if ask.Name != "pay"+first || !ask.Asked.Equal(asked) || !ask.Deadline.Equal(asked.Add(askTime)) {
			t.Errorf("the ask is %+v", ask)
		}
		n.wantAsks(m{"tenant": "acme"}, first, running)
		if info := n.jobCall("INFO", m{"seq": 3}); len(info.Asks) != 1 || info.Waits[0].Ask != second {
			t.Errorf("the job is %+v", info)
		}
		for _, c := range [][2]string{{"acme", closed}, {"zeta", stored}, {"acme", closed}} {
			tenant, want := c[0], c[1]
			body := fmt.Sprintf(`{"ask":%q,"tenant":%q}`, second, tenant)
			if got := n.outcomeOfAnswer(n.sendJobCall("SIGNAL", body)); got != want {
				t.Errorf("the answer as %s is %s", tenant, got)
			}
		}
	})
}

func TestBadAsksAndAnswersHaveNoEffect(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.trip")
		job, id := n.wantWorkflows(1)[0], askID(1, 0)
		longest := `"` + strings.Repeat("q", jsapi.MaxJobQuestion-2) + `"`
		for body, want := range map[string]string{
			opening(0, askID(2, 1)):                                          "bad journal: invalid ID",
			opening(0, "1-short"):                                            "bad journal: invalid ID",
			appending(0, changingAsk(id, "open"), "other"):                   "bad journal: the ask " + id + " needs an entry",
			appending(0, changingAsk(id, "open"), askEntry(id, "{")):         "bad journal: the question",
			appending(0, changingAsk(id, "open"), askEntry(id, longest+" ")): "too large: the question",
			appending(0, changingAsk(id, "answered")):                        "bad journal: the ask",
			appending(0, changingAsk(id, "later")):                           `bad journal: invalid "state"`,
			awaiting(`{"name":"w","ask":"yes"}`):                             "bad journal: wait",
			awaiting(`{"name":"w","ask":"` + id + `","topics":["t"]}`):       "bad journal: wait",
		} {
			n.wantAnswer(job, body, "-ERR "+want)
		}
		n.WantError(n.sendAnswer("approve", ""), jsapi.CodeBadRequest, `invalid "ask"`)
		n.WantError(n.sendJobCall("SIGNAL", `{"seq":1,"ask":"`+id+`"}`), jsapi.CodeBadRequest, "names its job")
		n.wantOutcome(askID(9, 1), "", closed)

		var ids []string
		for i := range jsapi.MaxJobAsks {
			ids = append(ids, askID(1, i))
			n.wantAnswer(job, appending(i, changingAsk(ids[i], "open"), askEntry(ids[i], longest)), "+SAVED")
		}
		n.wantAnswer(job, opening(len(ids), askID(1, len(ids))), "-ERR too large: a workflow may have 64 open asks")
		n.wantAsks(nil, ids...)
	})
}

func TestASendersSignalCountsOnceAcrossRestarts(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		click := func(link, name string, want bool) {
			t.Helper()
			var reply jsapi.JobSignalResponse
			body := n.Reply(n.Send("$JS.API.JOB.SIGNAL.S", header(jsapi.HdrJobSender, link), `{"seq":1,"name":"`+name+`"}`)).Body
			if json.Unmarshal([]byte(body), &reply) != nil || reply.Error != nil || reply.Duplicate == want {
				t.Fatalf("the link %s got %s", link, body)
			}
		}
		n.PublishJob("s.trip")
		job := n.wantWorkflows(1)[0]
		click("first", "ok", true)
		n.wantAnswer(job, appending(0, `,"discard":["ok"]`, "quarantined"), "+SAVED")
		click("first", "ok", true) // the value that the job could not read does not count
		click("stop", "cancel", true)
		n.confirm(job, `+RESTART {"signals":["ok"]}`+"\n", "")
		disturb()
		click("first", "ok", false)
		job = n.wantWorkflows(1)[0]
		n.wantEvents(job, awaiting(`{"name":"a","signals":["ok"]},{"name":"unread","signals":["cancel"]}`), "unread signal")
		click("second", "ok", true)
		n.confirm(job, "+DONE {}\n", "")
		click("first", "ok", false)
	})
}

func TestAnAskTakesOnlyTheKindsThatItAccepts(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		id := askID(n.PublishJob("s.trip").Seq, 1)
		wait := askWait(id, time.Now().Add(askTime))
		accepting := func(kinds string) string {
			return strings.Replace(opening(0, id), `"ms":`, `"accepts":[`+kinds+`],"ms":`, 1) + awaiting(wait)
		}
		wantRejection := func(value, want string) {
			if got := n.outcomeOfAnswer(n.sendAnswer(id, value)); !strings.Contains(got, want) {
				t.Fatalf("the answer %q got %s, want %s", value, got, want)
			}
		}
		job := n.wantWorkflows(1)[0]
		n.confirm(job, accepting(`"bool"`),
			`-ERR bad journal: invalid "accepts" "bool": use boolean, number, string, array, object or null, once each`)
		n.confirm(job, accepting(`"boolean","null"`), "")
		disturb()
		for value, kind := range map[string]string{`"true"`: "a string", "tru": "not JSON", "": "not JSON"} {
			wantRejection(value, "takes a boolean or null, such as true, but the answer is "+kind)
		}
		wantRejection(" 1", "takes a boolean or null, such as true, but the answer is a number")
		n.wantWorkflows()
		n.wantOutcome(id, " false", stored)

		// A deploy has changed the type.
		rejecting := fmt.Sprintf(`,"asks":[{"id":%q,"state":"rejected","accepts":["string"]}]`, id)
		n.confirm(n.wantWorkflows(1)[0], appending(1, rejecting, "quarantined")+awaiting(wait), "")
		disturb()
		wantRejection("true", "takes a string")
		n.wantOutcome(id, `"yes"`, stored)
	})
}

func TestAnOpenAskHasItsShapeAndItsLastRejection(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		id := askID(n.PublishJob("s.trip").Seq, 1)
		wait := awaiting(askWait(id, time.Now().Add(askTime)))
		entry := strings.Replace(askEntry(id, "1"), "{", `{"accepts":["object"],"shape":"{\"ok\": boolean}",`, 1)
		n.confirm(n.wantWorkflows(1)[0], appending(0, changingAsk(id, "open"), entry)+wait, "")
		if ask := n.wantAsks(nil, id)[0]; fmt.Sprint(ask.Accepts, ask.Shape, ask.Rejected) != `[object]{"ok": boolean}` {
			t.Errorf("the new ask is %+v", ask)
		}
		for at, cause := range []string{"ok is missing", "ok is no boolean"} {
			n.wantOutcome(id, "{}", stored)
			entry = fmt.Sprintf(`{"kind":"quarantined","ask":%q,"error":%q}`, id, cause)
			n.confirm(n.wantWorkflows(1)[0], appending(at+1, changingAsk(id, "rejected"), entry)+wait, "")
			disturb()
			if ask := n.wantAsks(nil, id)[0]; ask.Rejected != cause {
				t.Errorf("the rejection is %q, want %q", ask.Rejected, cause)
			}
		}
	})
}
