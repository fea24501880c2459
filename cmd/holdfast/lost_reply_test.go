package main

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// loseFirstReply serves the API in a domain, and drops the reply to the first request with a verb. It then calls lost.
func (q queueTest) loseFirstReply(domain, verb string, lost func()) {
	nc, dropped := q.dial(), false
	_, err := nc.Subscribe("$JS."+domain+".API.>", func(m *nats.Msg) {
		subject := strings.Replace(m.Subject, domain+".", "", 1)
		reply, err := nc.RequestMsg(&nats.Msg{Subject: subject, Header: m.Header, Data: m.Data}, time.Minute)
		if !dropped && strings.Contains(subject, verb) {
			dropped = true
			lost()
		} else if err == nil {
			_ = m.Respond(reply.Data)
		}
	})
	q.must(err)
	q.must(nc.Flush())
}

func TestCommandsRepeatARequestWhoseReplyIsLost(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	for range 5 {
		j.add("q.a", "Holdfast-Delay:1h")
	}
	j.wantOf("schedule", shell.ExitOK, "add Q digest @yearly")
	var running sync.WaitGroup
	for domain, c := range map[string]struct{ verb, group, command, endedJob, want string }{
		"signal": {"JOB.SIGNAL", "job", "signal Q 1 paid true", "1", "has the signal paid. It is done"},
		"send":   {"JOB.SIGNAL", "job", "send Q 2 chat 1 --message-id m", "2", "has the message m. It is done"},
		"run":    {"JOB.RUN", "job", "run Q 3", "3", "Job 3 is done"},
		"cancel": {"JOB.CANCEL", "job", "cancel Q 4", "", "is cancelled"},
		"finish": {"JOB.FINISH", "job", "finish Q 5", "", "is done"},
		"rm":     {"JOB.SCHEDULE", "schedule", "rm Q digest", "", "is deleted"},
		"edit":   {"JOB.CONFIGURE", "queue", "edit Q --max-deliver 7", "", "-> 7"},
		"info":   {"STREAM.INFO", "queue", "info Q", "", "History"},
	} {
		j.loseFirstReply(domain, c.verb, func() {
			if c.endedJob != "" {
				try(t, "job", "finish", "Q", c.endedJob, "--server", j.url)
			}
		})
		running.Go(func() {
			t.Run(domain, func(t *testing.T) {
				queueTest{t, j.url}.wantOf(c.group, shell.ExitOK, c.command+" --js-domain "+domain, c.want)
			})
		})
	}
	running.Wait()
}
