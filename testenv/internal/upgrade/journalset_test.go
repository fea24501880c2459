package upgrade

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// A journalSet describes a job queue with workflows: journals, a mailbox, a restart, failure tasks and a failure job.
// Each job's payload is its ID.
type journalSet struct {
	Name    string // in lower case, like the subjects of tasks
	Running string // ack subject of a running workflow of a named worker
}

const waitForApproval = `+AWAIT {"suspend":true,"waits":[{"name":"approval","signals":["approval"]}]}`

// entriesOf returns the journal of a job. That of the chat is too large for a header, and spans several rows.
func entriesOf(id string) []string {
	if id == "chat" {
		id = strings.Repeat("größe ", 5000)
	}
	return []string{
		`{"kind":"step","name":"charge","state":"done","took":3}` + "\t" + fmt.Sprintf("%q", id),
		`{"kind":"signal","name":"approval","state":"waiting","signals":["approval"]}`,
	}
}

// writeJournals creates a journal set.
func writeJournals(t *testing.T, js jetstream.JetStream, name string) journalSet {
	set, q := journalSet{Name: name}, queue{t, js, name}
	q.createWithHistory()
	request(t, js, "$JS.API.JOB.DECLARE."+name, []byte(`{"failure_tasks":{"jobs":{"task":"undo"}}}`), new(jsapi.Response))
	begin := func(id, reply string) string {
		q.add(id)
		lease := q.takeWorkflow(id).Reply
		q.ask(lease, `+JOURNAL {"at":0,"count":2}`+"\n"+strings.Join(entriesOf(id), "\n")+"\n"+reply)
		return lease
	}

	begin("finished", "+ACK shipped")
	begin("chat", waitForApproval)
	q.sendMessage("first")
	q.sendMessage("second")
	begin("abandoned", waitForApproval)
	set.Running = begin("running", "+WPI")
	begin("looping", "+RESTART {}\nsecond round")
	q.ask(q.takeWorkflow("second round").Reply, waitForApproval)
	begin("failed", "+TERM no rooms")
	q.letter(1)
	q.awaitCounts(jobCounts{Delayed: 3, Ready: 1, Running: 1})
	return set
}

// check expects each workflow to continue from the state that it was left in.
func (s *journalSet) check(t *testing.T, js jetstream.JetStream) {
	q := queue{t, js, s.Name}
	q.checkFailureJob("failed", "dead")
	q.control("CANCEL", `"id":"abandoned"`, new(jsapi.JobInfo))
	q.checkFailureJob("abandoned", "cancelled")

	q.wantEntries("the running job", q.readJournal(s.Running, ""), entriesOf("running"))
	q.reply(s.Running, "+ACK")

	q.signal("looping", "approval")
	looping := q.takeWorkflow("second round").Reply
	q.wantEntries("the restarted job", q.readJournal(looping, ""), []string{`{"kind":"restart"}`})
	q.reply(looping, "+ACK")

	q.checkMailbox()

	var record struct{ Journal struct{ Lines string } }
	q.control("INFO", `"id":"finished","journal_from":0`, &record)
	q.wantEntries("the record", splitLines(record.Journal.Lines), entriesOf("finished"))
	q.awaitCounts(jobCounts{})
}

func (q queue) checkFailureJob(id, state string) {
	q.t.Helper()
	job := q.takeWorkflow(id)
	text, err := base64.StdEncoding.DecodeString(job.Header.Get("Holdfast-Failure"))
	must(q.t, err)
	var failure struct{ ID, State string }
	must(q.t, json.Unmarshal(text, &failure))
	if job.Subject != q.name+".undo" || failure.ID != id || failure.State != state {
		q.t.Errorf("the failure job of %s has the subject %s and the failure %s", id, job.Subject, text)
	}
	q.wantEntries("the failure job of "+id, q.readJournal(job.Reply, " failure"), entriesOf(id))
	q.reply(job.Reply, "+ACK")
}

func (q queue) checkMailbox() {
	if !q.sendMessage("first") {
		q.t.Errorf("%s has forgotten the ID of a message", q.name)
	}
	q.signal("chat", "approval")
	lease := q.takeWorkflow("chat").Reply
	q.wantEntries("the chat", q.readJournal(lease, ""), entriesOf("chat"))
	reply := q.ask(lease, `+AWAIT {"waits":[{"name":"a","topics":["chat"]},{"name":"b","topics":["chat"]},{"name":"c","topics":["chat"]}]}`)
	var answer struct{ Events []struct{ Value []byte } }
	must(q.t, json.Unmarshal([]byte(strings.TrimPrefix(reply, "+EVENTS ")), &answer))
	if e := answer.Events; len(e) != 2 || string(e[0].Value) != "first" || string(e[1].Value) != "second" {
		q.t.Errorf("the mailbox in %s has %s", q.name, reply)
	}
	q.reply(lease, "+ACK")
}

// sendMessage sends the chat a message whose ID is its text, and reports whether it was a duplicate.
func (q queue) sendMessage(text string) bool {
	q.t.Helper()
	var reply struct{ Duplicate bool }
	q.control("SIGNAL", fmt.Sprintf(`"id":"chat","topic":"chat","message_id":%q,"value":%q`, text, encode(text)), &reply)
	return reply.Duplicate
}

// takeWorkflow pulls as a worker that supports workflows, and expects this payload.
func (q queue) takeWorkflow(payload string) *nats.Msg {
	q.t.Helper()
	return q.takeWith(payload, "")
}

// takeWith is takeWorkflow with further members of the pull, each with a leading comma.
func (q queue) takeWith(payload, members string) (job *nats.Msg) {
	q.t.Helper()
	pull := fmt.Appendf(nil, `{"batch":1,"expires":5000000000,"holdfast_workflows":true,"holdfast_worker":"worker"%s}`, members)
	nc := q.js.Conn()
	inbox, err := nc.SubscribeSync(nc.NewInbox()) // a request could not tell a delivery from other replies
	must(q.t, err)
	defer func() { must(q.t, inbox.Unsubscribe()) }()
	poll.Until(q.t, func() (err error) {
		must(q.t, nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+q.name+".workers", inbox.Subject, pull))
		job, err = inbox.NextMsgWithContext(bounded(q.t))
		if err == nil && job.Reply == "" {
			err = fmt.Errorf("a pull from %s ended with %v", q.name, job.Header)
		}
		return err
	})
	if string(job.Data) != payload {
		q.t.Fatalf("%s delivered %q, want %q", q.name, job.Data, payload)
	}
	return job
}

// ask sends a worker's reply, and returns the server's answer, which must not be an error.
func (q queue) ask(lease, text string) string {
	q.t.Helper()
	m, err := q.js.Conn().RequestWithContext(bounded(q.t), lease, []byte(text))
	must(q.t, err)
	if strings.HasPrefix(string(m.Data), "-ERR") {
		q.t.Fatalf("%.100s to %s: %s", text, lease, m.Data)
	}
	return string(m.Data)
}

func (q queue) readJournal(lease, suffix string) []string {
	q.t.Helper()
	return splitLines(strings.TrimPrefix(q.ask(lease, "+READ 0"+suffix), "+LINES\n"))
}

var lineTime = regexp.MustCompile(`(?m)^\d+\t`)

// splitLines returns the entries of a journal's lines.
func splitLines(lines string) []string {
	return strings.Split(strings.TrimSuffix(lineTime.ReplaceAllString(lines, ""), "\n"), "\n")
}

func (q queue) wantEntries(owner string, got, want []string) {
	q.t.Helper()
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		q.t.Errorf("%s in %s has the journal %.200q, want %.200q", owner, q.name, got, want)
	}
}
