package upgrade

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// An askSet describes a job queue with an open ask, an ask whose answer its job has not saved, large values of every kind,
// a held run and the options of a task.
type askSet struct {
	Name           string // in lower case, like the subjects of tasks
	Open, Answered string // the IDs of the asks
}

const question = `{"invoice":17}`

// largeValue returns a JSON string that is longer than any value of 0.8.0. It repeats itself, so that fixtures stay small.
func largeValue(kind string) string { return repeatedString(kind, 1<<20+1000) }

func repeatedString(word string, size int) string {
	return `"` + strings.Repeat(word+" ", size/len(word))[:size-2] + `"`
}

// largestSignal needs more than 256 parts of a blob.
func largestSignal() string { return repeatedString("signal", jsapi.MaxJobValue) }

func largeStep() string {
	return `{"kind":"step","name":"render","state":"done"}` + "\t" + largeValue("step")
}

// writeAsks creates an ask set.
func writeAsks(t *testing.T, js jetstream.JetStream, name string) askSet {
	set, q := askSet{Name: name}, queue{t, js, name}
	q.createWithHistory()
	q.call("JOB.DECLARE."+name, `{"task_options":{"urgent":{"Holdfast-Priority":"9"}}}`)

	set.Open, set.Answered = q.suspendOnAsk("open"), q.suspendOnAsk("answered")

	q.add("finished")
	q.reply(q.take("finished", 1), "+ACK "+largeValue("result"))

	q.publish(largeValue("arguments"), "Holdfast-Id", "large", "Holdfast-Tenant", tenant)
	q.ask(q.takeWorkflow(largeValue("arguments")).Reply, `+JOURNAL {"at":0,"count":1}`+"\n"+largeStep()+"\n"+waitForApproval)
	q.control("SIGNAL", fmt.Sprintf(`"id":"large","topic":"chat","value":%q`, encode(largeValue("message"))), new(jsapi.JobInfo))
	q.control("SIGNAL", fmt.Sprintf(`"id":"large","name":"upload","value":%q`, encode(largestSignal())), new(jsapi.JobInfo))

	q.add("held")
	q.send(&nats.Msg{Subject: q.take("held", 1), Data: []byte("-NAK busy"), Header: nats.Header{"X-Holdfast-Held": {"true"}}})

	q.answer(set.Answered, largeValue("answer"))
	q.awaitCounts(jobCounts{Delayed: 2, Ready: 2})
	return set
}

// suspendOnAsk adds a job that waits for an answer without a deadline, and returns the ID of its ask.
func (q queue) suspendOnAsk(id string) string {
	q.t.Helper()
	ask := fmt.Sprintf("%d-K7Q2MZX4JD5RW3TB", q.add(id).Sequence)
	q.ask(q.takeWorkflow(id).Reply, fmt.Sprintf(`+JOURNAL {"at":0,"count":1,"asks":[{"id":%q,"state":"open"}]}`+"\n"+
		`{"kind":"ask","name":"approve","state":"waiting","ask":%[1]q,"accepts":["string"]}`+"\t%s\n"+
		`+AWAIT {"suspend":true,"waits":[{"name":"approve","ask":%[1]q}]}`, ask, question))
	return ask
}

// answer reports whether the ask had an answer already.
func (q queue) answer(ask, value string) (duplicate bool) {
	q.t.Helper()
	var reply jsapi.JobAnswerResponse
	q.control("SIGNAL", fmt.Sprintf(`"ask":%q,"value":%q`, ask, encode(value)), &reply)
	return reply.Duplicate
}

// check expects each ask to take one answer, and each value to be whole.
func (s *askSet) check(t *testing.T, js jetstream.JetStream) {
	q := queue{t, js, s.Name}
	var list jsapi.JobListResponse
	q.control("LIST", `"view":"asks"`, &list)
	if len(list.Jobs) != 1 || len(list.Jobs[0].Asks) != 1 {
		t.Fatalf("%s lists the jobs %+v, want one with an open ask", q.name, list.Jobs)
	}
	if ask := list.Jobs[0].Asks[0]; ask.ID != s.Open || ask.Name != "approve" || string(ask.Question) != question {
		t.Errorf("%s has the open ask %+v, want %s", q.name, ask, s.Open)
	}
	if !q.answer(s.Answered, `"late"`) {
		t.Errorf("%s has taken a second answer", q.name)
	}
	q.checkOptionsAndHeldRun()
	q.reply(q.takeWorkflow("held").Reply, "+ACK")
	q.finishAsk("answered", s.Answered, largeValue("answer"))

	if q.answer(s.Open, `"yes"`) {
		t.Errorf("the open ask of %s had an answer", q.name)
	}
	q.finishAsk("open", s.Open, `"yes"`)
	q.checkLargeValues()
	q.awaitCounts(jobCounts{})
}

func (q queue) checkOptionsAndHeldRun() {
	q.publishTo("urgent", "urgent", []string{"Holdfast-Tenant", tenant})
	urgent := q.takeWorkflow("urgent") // its declared priority puts it before the two ready jobs
	if id := urgent.Header.Get("X-Holdfast-Alias"); !strings.HasPrefix(id, "job-") {
		q.t.Errorf("a job of %s has the default ID %q", q.name, id)
	}
	q.reply(urgent.Reply, "+ACK")

	var held jsapi.JobInfo
	if q.control("INFO", `"id":"held"`, &held); held.HeldRuns != 1 {
		q.t.Errorf("the held job of %s has %d held runs, want 1", q.name, held.HeldRuns)
	}
}

func (q queue) finishAsk(id, ask, want string) {
	q.t.Helper()
	lease := q.takeWorkflow(id).Reply
	q.wantEvent(lease, fmt.Sprintf(`"ask":%q`, ask), want)
	q.reply(lease, "+ACK")
}

func (q queue) checkLargeValues() {
	var finished jsapi.JobInfo
	if q.control("INFO", `"id":"finished"`, &finished); string(finished.Result) != largeValue("result") {
		q.t.Errorf("the result in %s has %d bytes, and differs", q.name, len(finished.Result))
	}
	q.signal("large", "approval")
	lease := q.takeWorkflow(largeValue("arguments")).Reply
	q.wantEntries("the large job", q.readJournal(lease, ""), []string{largeStep()})
	q.wantEvent(lease, `"topics":["chat"]`, largeValue("message"))
	q.wantEvent(lease, `"signals":["upload"]`, largestSignal())
	q.reply(lease, "+ACK")
}

// wantEvent expects a wait for a source to end at once, with this value.
func (q queue) wantEvent(lease, source, want string) {
	q.t.Helper()
	reply := q.ask(lease, `+AWAIT {"waits":[{"name":"approve",`+source+`}]}`)
	var answer struct{ Events []struct{ Value []byte } }
	must(q.t, json.Unmarshal([]byte(strings.TrimPrefix(reply, "+EVENTS ")), &answer))
	if len(answer.Events) != 1 || string(answer.Events[0].Value) != want {
		q.t.Errorf("a wait for %s in %s got %.200s, want %d bytes: %.40s", source, q.name, reply, len(want), want)
	}
}
