package suite

import (
	"encoding/json"
	"maps"
	"strings"
)

var asWorkflow = object{"workflow": true}

// A script plays the handler of one job as if it ran once. In each later run it repeats its earlier commands, and requires
// the same replies. So a scenario need not know how many runs the job takes. No other job of remote may start meanwhile.
type script struct {
	job     job
	worker  *program
	rival   *program // an optional second worker
	run     *run
	history []action
	played  int      // how much of the history the run has repeated
	tries   []action // the ends of the next calls of a remote step's function
}

type action struct {
	do     string
	fields object
	reply  line
}

func (p *program) newScript(options object) *script {
	p.t.Helper()
	return &script{job: p.enqueue("remote", nil, options), worker: p}
}

// moveTo continues on a new worker.
func (s *script) moveTo(worker *program) { s.worker, s.run = worker, nil }

// followRedrive continues with the next run, whose job has a new sequence.
func (s *script) followRedrive() {
	s.worker.t.Helper()
	r := s.worker.nextRun()
	s.run, s.played, s.job.Seq = &r, 0, r.Seq
}

// awaitReply returns a reply, or false if a new run starts first.
func (s *script) awaitReply(c call) (line, bool) {
	t, rival := s.worker.t, s.worker
	t.Helper()
	if s.rival != nil {
		rival = s.rival
	}
	for {
		select {
		case reply := <-c.reply:
			if reply.Error == nil || reply.Error.Kind != "other" {
				return reply, true
			}
			c.text += ", after " + reply.Error.Message // a suspension
			continue
		case <-s.worker.tries:
			equal(t, "a try is expected of "+c.text, len(s.tries) > 0, true)
			s.run.send(s.tries[0].do, s.tries[0].fields)
			s.tries = s.tries[1:]
			continue
		case started := <-s.worker.runs:
			s.run = &run{started, s.worker}
		case started := <-rival.runs:
			s.run = &run{started, rival}
		case <-bounded(t).Done():
			t.Fatalf("%s: timed out waiting for a run or a reply %s", s.worker.name, c.text)
		}
		equal(t, "the job that runs", s.run.Seq, s.job.Seq)
		s.played = 0
		return line{}, false
	}
}

// replay returns a run that has repeated the whole history.
func (s *script) replay() run {
	t := s.worker.t
	t.Helper()
	if s.run == nil {
		s.awaitReply(call{})
	}
	for s.played < len(s.history) {
		a := s.history[s.played]
		c := s.run.send(a.do, a.fields)
		if reply, ok := s.awaitReply(c); ok {
			equal(t, "the replayed error of "+c.text, summarizeError(reply), summarizeError(a.reply))
			if !sameJSON(t, reply.OK, a.reply.OK) {
				t.Fatalf("%s replays %s as %.300s, want %.300s", s.run.p.name, c.text, reply.OK, a.reply.OK)
			}
			s.played++
		}
	}
	return *s.run
}

// summarizeError returns an error's kind and innermost cause. Each language words the rest in its own way.
func summarizeError(reply line) string {
	if reply.Error == nil {
		return ""
	}
	parts := strings.Split(reply.Error.Message, ": ")
	return reply.Error.Kind + ": " + parts[len(parts)-1]
}

// do repeats a command until a run answers it.
func (s *script) do(do string, fields object) call {
	t := s.worker.t
	t.Helper()
	for {
		c := s.replay().send(do, fields)
		reply, ok := s.awaitReply(c)
		if !ok {
			continue
		}
		c.reply <- reply
		if do == "step" && reply.Error == nil {
			reply.OK = json.RawMessage(encode(t, object{"ran": false, "value": decode[line](t, reply.OK).Value}))
		}
		s.history = append(s.history, action{do, fields, reply})
		s.played++
		return c
	}
}

func (s *script) step(name string, value any) {
	s.worker.t.Helper()
	s.do("step", object{"name": name, "value": value}).is(object{"ran": true, "value": value})
}

// tryStep runs a step whose function must be called once for each of the tries.
func (s *script) tryStep(name string, options object, tries ...action) call {
	s.worker.t.Helper()
	fields := object{"name": name, "remote": true}
	maps.Copy(fields, options)
	s.tries = tries
	c := s.do("step", fields)
	equal(s.worker.t, "missing tries of "+name, len(s.tries), 0)
	return c
}

func failing(text string) action   { return action{do: "fail", fields: object{"text": text}} }
func permanent(text string) action { return action{do: "permanent", fields: object{"text": text}} }
func returning(value any) action   { return action{do: "return", fields: object{"value": value}} }

// suspend sends a command that cannot end yet, and waits until the job is suspended. A later do repeats the command.
func (s *script) suspend(q queue, do string, fields object) {
	q.t.Helper()
	s.replay().send(do, fields)
	q.await(s.job.Seq, "waiting", "delayed")
	s.run = nil
}

// nap sleeps, and continues in a new run.
func (s *script) nap(q queue, name string) {
	q.t.Helper()
	s.suspend(q, "sleep", forAnHour(name))
	s.job.send("run_now").ok()
	s.do("sleep", forAnHour(name)).ok()
}

func (s *script) finish() {
	s.worker.t.Helper()
	result := s.job.result()
	for {
		s.replay().send("return", object{"value": "finished"})
		if reply, ok := s.awaitReply(result); ok {
			result.reply <- reply
			result.is("finished")
			return
		}
	}
}

func forAnHour(name string) object { return object{"name": name, "ms": hourMS} }
func fromChat(name string) object  { return object{"name": name, "topic": "chat", "ms": hourMS} }
func arrived(value any) object     { return object{"received": true, "value": value} }

// echoes returns the fields of a map whose children return their positions.
func echoes(count int) object {
	return object{"name": "children", "task": "echo", "items": arguments(count)}
}

// deliver sends a signal or a message, which must be new.
func (j job) deliver(do, name string, value any) {
	j.p.t.Helper()
	j.send(do, object{"name": name, "value": value}).is(object{"duplicate": false})
}

// An entry is the head of a journal's entry, with its time.
type entry struct {
	Kind, Name, State string
	Time, MS          int64
}

// journal returns the first page of a job's journal.
func (q queue) journal(seq uint64) (entries []entry) {
	q.t.Helper()
	reply := q.request("$JS.API.JOB.INFO."+q.name, encode(q.t, object{"seq": seq, "journal_from": 0}))
	for text := range strings.Lines(decode[struct{ Journal struct{ Lines string } }](q.t, reply).Journal.Lines) {
		fields := strings.Split(text, "\t")
		e := decode[entry](q.t, []byte(fields[1]))
		e.Time = decode[int64](q.t, []byte(fields[0]))
		entries = append(entries, e)
	}
	return entries
}
