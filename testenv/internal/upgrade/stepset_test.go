package upgrade

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A stepSet describes a job queue with the state that the client libraries store: checkpoints, signals, children and their
// results, a service, named schedules, and packed jobs and history records. Each job's payload is its ID.
type stepSet struct {
	Name    string    // in lower case, like the subjects of a service
	Wakes   time.Time // the sleeping job is not due before this
	FiresAt time.Time // of the schedule that fires once
}

// packSize is the number of jobs in each coalesced message.
const packSize = 12

// checkpointOf returns the checkpoint of a job. That of the sleeper spans several rows.
func checkpointOf(id string) string {
	if id == "sleeper" {
		id = strings.Repeat("größe ", 5000)
	}
	return fmt.Sprintf(`{"steps":[{"name":"charge","kind":"step","value":%q}]}`, id)
}

// writeSteps creates a step set.
func writeSteps(t *testing.T, js jetstream.JetStream, name string) stepSet {
	set := stepSet{Name: name, Wakes: time.Now().Add(longestDelay), FiresAt: time.Now().Add(century).UTC().Truncate(time.Second)}
	q := queue{t, js, name}
	q.createWithHistory()

	q.addPack("finished", "")
	var acks [][]string
	for i := range packSize {
		acks = append(acks, []string{q.take(fmt.Sprint("finished", i), 1), "", fmt.Sprint("+ACK result", i)})
	}
	q.sendPack("$JS.ACK."+name+".workers.many", "", acks) // one commit, so their records share a row

	q.add("sleeper", "Holdfast-Backoff", "2s,1m")
	q.save("sleeper", q.take("sleeper", 1), "+SNOOZE "+longestDelay.String())

	q.add("listener")
	q.signal("listener", "early")
	q.save("listener", q.take("listener", 1), "+SIGNAL late forever")

	q.add("broken")
	q.save("broken", q.take("broken", 1), "+TERM no address")
	q.letter(1)

	q.add("parent")
	parent := q.take("parent", 1)
	q.add("child0", "Holdfast-Parent", parent, "Holdfast-Batch", "map", "Holdfast-Position", "0")
	q.add("child1", "Holdfast-Parent", parent, "Holdfast-Batch", "map", "Holdfast-Position", "1", "Holdfast-Delay", "forever")
	q.save("parent", parent, "+WAIT map")
	q.reply(q.take("child0", 1), "+ACK first")

	request(t, js, "$JS.API.JOB.DECLARE."+name, []byte(`{"service":"billing","tasks":["bill"]}`), new(jsapi.Response))
	q.publishTo("bill", "old invoice", nil)

	set.putSchedules(q)
	q.requestSchedule(&jsapi.ScheduleRequest{Name: "digest", Action: "pause"})

	q.addPack("ready", "Holdfast-Priority: 2\r\n")
	q.addPack("ordered", "Holdfast-Priority: 1\r\nHoldfast-Key: account\r\n")
	return set
}

func (s *stepSet) putSchedules(q queue) (digest, once jsapi.ScheduleResponse) {
	q.t.Helper()
	subject := q.name + ".jobs"
	digest = q.requestSchedule(&jsapi.ScheduleRequest{
		Name: "digest", Pattern: "0 8 1 6 *", TimeZone: "Europe/Berlin", Subject: subject, Data: []byte("digest"),
	})
	once = q.requestSchedule(&jsapi.ScheduleRequest{Name: "once", Pattern: "@at " + s.FiresAt.Format(time.RFC3339), Subject: subject})
	return digest, once
}

// check expects everything in the set to continue from the state that it was left in.
func (s *stepSet) check(t *testing.T, js jetstream.JetStream) {
	q := queue{t, js, s.Name}
	s.checkSuspended(q)
	q.checkChildren()
	q.checkService()
	s.checkSchedules(q)
	for i := range packSize {
		q.awaitJob(fmt.Sprint("finished", i), &jobFacts{State: "done", Attempts: 1, Result: fmt.Sprint("result", i)})
	}
	for _, prefix := range []string{"ready", "ordered"} {
		for i := range packSize {
			q.reply(q.take(fmt.Sprint(prefix, i), 1), "+ACK")
		}
	}
	q.awaitCounts(jobCounts{})
}

func (s *stepSet) checkSuspended(q queue) {
	t := q.t
	var info jsapi.JobInfo
	q.control("INFO", `"id":"sleeper"`, &info)
	wokeEarly := !info.Sleeping && time.Now().Before(s.Wakes)
	if info.Backoff != "2s,1m" || wokeEarly {
		t.Errorf("the sleeper of %s is %s with the backoff %q", q.name, info.State, info.Backoff)
	}
	q.control("RUN", `"id":"sleeper"`, &info)
	q.reply(q.resume("sleeper"), "+ACK")

	q.awaitJob("listener", &jobFacts{State: "delayed"})
	q.signal("listener", "late")
	listener := q.resume("listener")
	for _, name := range []string{"early", "late"} {
		reply, err := q.js.Conn().RequestWithContext(bounded(t), listener, []byte("+SIGNAL "+name+" 0s"))
		if must(t, err); string(reply.Data) != "+VALUE "+name {
			t.Errorf("reading the signal %s in %s: %q", name, q.name, reply.Data)
		}
	}
	q.reply(listener, "+ACK")

	request(t, q.js, "$JS.API.STREAM.REDRIVE."+q.name, nil, new(jsapi.Response))
	q.reply(q.resume("broken"), "+ACK")
}

func (q queue) checkChildren() {
	q.awaitJob("parent", &jobFacts{State: "waiting", WaitsFor: []string{"map"}})
	q.control("RUN", `"id":"child1"`, new(jsapi.JobInfo))
	q.reply(q.take("child1", 1), "+ACK second")
	q.awaitJob("parent", &jobFacts{State: "ready"})
	parent := q.resume("parent")
	var page jsapi.JobResultsResponse
	q.control("RESULTS", `"batch":"map"`, &page)
	if r := page.Results; len(r) != 2 || string(r[0].Result) != "first" || string(r[1].Result) != "second" {
		q.t.Errorf("the children of %s have the results %+v", q.name, r)
	}
	q.reply(parent, "+ACK")
}

func (q queue) checkService() {
	q.publishTo("bill", "new invoice", nil)
	for _, payload := range []string{"old invoice", "new invoice"} {
		q.reply(q.takeFrom("billing", payload, 1).Reply(), "+ACK")
	}
}

func (s *stepSet) checkSchedules(q queue) {
	digest, once := s.putSchedules(q)
	if digest.Changed || !digest.Paused || once.Changed || len(once.Next) != 1 || !once.Next[0].Equal(s.FiresAt) {
		q.t.Errorf("declaring the schedules of %s again: %+v and %+v, want them unchanged", q.name, digest, once)
	}
	q.requestSchedule(&jsapi.ScheduleRequest{Name: "digest", Action: "run"})
	q.reply(q.take("digest", 1), "+ACK")
}

// addPack enqueues numbered jobs in one coalesced message.
func (q queue) addPack(prefix, headers string) {
	q.t.Helper()
	var jobs [][]string
	for i := range packSize {
		id := fmt.Sprint(prefix, i)
		jobs = append(jobs, []string{"Holdfast-Id: " + id + "\r\nHoldfast-Tenant: " + tenant + "\r\n" + headers, id})
	}
	q.sendPack(q.name+".jobs", prefix, jobs)
}

func (q queue) sendPack(subject, id string, entries [][]string) {
	q.t.Helper()
	m := &nats.Msg{Subject: subject, Header: nats.Header{"Holdfast-Jobs": {strconv.Itoa(len(entries))}, "Nats-Msg-Id": {id}}}
	for _, field := range slices.Concat(entries...) {
		m.Data = append(binary.BigEndian.AppendUint32(m.Data, uint32(len(field))), field...)
	}
	reply, err := q.js.Conn().RequestMsgWithContext(bounded(q.t), m)
	if must(q.t, err); strings.Contains(strings.ToLower(string(reply.Data)), "err") {
		q.t.Fatalf("a coalesced message to %s: %q", subject, reply.Data)
	}
}

// save sends a reply with the job's checkpoint.
func (q queue) save(id, subject, reply string) {
	q.t.Helper()
	q.send(&nats.Msg{Subject: subject, Data: []byte(reply), Header: nats.Header{"Holdfast-Checkpoint": {encode(checkpointOf(id))}}})
}

// resume expects the next job to be this one, with its checkpoint, and returns its ack subject.
func (q queue) resume(id string) string {
	q.t.Helper()
	job := q.takeFrom("workers", id, 1)
	if got := job.Headers().Get("Holdfast-Checkpoint"); got != encode(checkpointOf(id)) {
		q.t.Errorf("job %s of %s has the checkpoint %.100q", id, q.name, got)
	}
	return job.Reply()
}

// signal sends a signal whose value is its name.
func (q queue) signal(id, name string) {
	q.t.Helper()
	q.control("SIGNAL", fmt.Sprintf(`"id":%q,"name":%q,"value":%q`, id, name, encode(name)), new(jsapi.JobInfo))
}

func (q queue) requestSchedule(r *jsapi.ScheduleRequest) (reply jsapi.ScheduleResponse) {
	q.t.Helper()
	body, err := json.Marshal(r)
	must(q.t, err)
	request(q.t, q.js, "$JS.API.JOB.SCHEDULE."+q.name, body, &reply)
	return reply
}

func encode(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
