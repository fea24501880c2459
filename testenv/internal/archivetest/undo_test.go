package archivetest

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/move"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// killAfter runs a command through a proxy, and kills it once the node has taken a selected step of a restore, before the
// command has the reply.
func (s *site) killAfter(command []string, admin string, selects func(*move.RestoreStep, string) bool) {
	s.tb.Helper()
	reached, killed := make(chan struct{}), make(chan struct{})
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: admin})
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the node reports a short body
		r.Body = io.NopCloser(bytes.NewReader(body))
		reply := httptest.NewRecorder()
		proxy.ServeHTTP(reply, r)
		var step move.RestoreStep
		isStep := r.URL.Path == "/restore-queue" && gob.NewDecoder(bytes.NewReader(body)).Decode(&step) == nil
		if isStep && reply.Code == http.StatusOK && selects(&step, reply.Body.String()) {
			close(reached)
			<-killed
		}
		w.WriteHeader(reply.Code)
		_, _ = w.Write(reply.Body.Bytes()) // the command may be gone
	}))
	defer front.Close()
	defer close(killed)
	var output bytes.Buffer
	cmd := exec.CommandContext(s.tb.Context(), s.bin, append(slices.Clone(command), "--admin", front.URL)...)
	cmd.Stdout, cmd.Stderr = &output, &output
	must(s.tb, cmd.Start())
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	select {
	case <-reached:
		must(s.tb, cmd.Process.Kill())
		if err := <-exited; err == nil {
			s.tb.Fatal("the command has survived the kill")
		}
	case err := <-exited:
		s.tb.Fatalf("the command has exited before the step: %v: %s", err, &output)
	}
}

func TestTheGuideRestoresABusyQueueInPlaceThroughKills(t *testing.T) {
	s, jobs := newSite(t), new(ledger)
	c := s.startCluster(3)
	s.startArchiver(c)
	producers, leaving, slow := newClients(t, c.URLs(), jobs), newClients(t, c.URLs(), jobs), newClients(t, c.URLs(), jobs)
	producers.declare(t, "EMAILS")
	s.awaitArchived()
	leaving.tenant = "leaving"
	leaving.produce("EMAILS", leaving.tenant, false)
	for _, producer := range []string{"a", "b", failing} {
		producers.produce("EMAILS", producer, false)
		slow.work("EMAILS", 20*time.Millisecond)
	}
	poll.For(t, "a backlog", func() bool { return slow.stored(t, "EMAILS") > 1000 })
	leaving.stop()
	s.run("queue", "purge", "EMAILS", "--force", "--server", c.URLs())
	purged := time.Now()
	t.Log(s.run("tenant", "erase", "EMAILS", leaving.tenant, "--force", "--server", c.URLs()))
	erased := time.Now()
	moment, restoreAt := awaitRestoreAt(t, c)

	// The producers keep their rate, so the queue is never empty.
	poll.For(t, "a new backlog", func() bool { return slow.stored(t, "EMAILS") > 100 })
	workers := newClients(t, c.URLs(), jobs)
	for range 5 { // so that they can work off the backlog within the default timeout
		workers.work("EMAILS", 20*time.Millisecond)
	}
	repeatIDs := func() {
		for n := 0; n < 400; n += 7 {
			id := fmt.Sprint("EMAILS-a-", n)
			poll.Until(t, func() error {
				_, err := workers.send("emails.mail", id, jsapi.HdrJobID, id)
				return err
			})
		}
	}
	s.awaitArchived()

	values := strings.NewReplacer(
		"s3://backups/holdfast", place, "2027-01-04T09:30:12.481516234Z", moment,
		"before.backup", filepath.Join(s.dir, "before.backup"),
	)
	t.Log(s.run(guideCommands(t, "holdfast archive export s3://backups/holdfast before.backup", values)[0]...))
	guide := guideCommands(t, "export HOLDFAST_ADMIN=", values)
	preview, restore, resume := guide[1], guide[2], guide[3]
	leader, err := c.Leader(t.Context(), 1)
	must(t, err)
	admin := c.Nodes[(slices.Index(c.Nodes, leader)+1)%len(c.Nodes)].Admin
	t.Log(s.run(append(preview, "--admin", admin)...))
	s.killAfter(restore, admin, func(step *move.RestoreStep, _ string) bool { return len(step.Rows) > 0 })
	s.killAfter(restore, admin, func(step *move.RestoreStep, reply string) bool {
		return step.Commit && strings.Contains(reply, `"done": true`)
	})
	must(t, leader.Kill())
	must(t, processtest.Boot(t.Context(), c))
	t.Log(s.run(append(restore, "--admin", admin)...))
	repeatIDs()
	s.run(append(resume, "--server", c.URLs())...)
	jobs.awaitMore(t, 20)
	producers.stop()
	workers.awaitDrained(t, "EMAILS")
	slow.stop()

	var rescued, dead, diedTwice uint64
	for id, job := range jobs.snapshot() {
		wasInFlight := len(job.started) == 0 && job.sent.Before(purged) && job.confirmed.After(restoreAt)
		switch {
		case strings.Contains(id, leaving.tenant):
			if slices.ContainsFunc(job.started, erased.Before) || !workers.isUnknown("EMAILS", leaving.tenant, id) {
				t.Errorf("the erased job %s is back: %+v", id, job)
			}
		case len(job.started) == 0 && (job.confirmed.IsZero() || wasInFlight):
		case job.ranTwiceAround(restoreAt, purged):
			if strings.Contains(id, failing) {
				dead++
				diedTwice++
			}
		case len(job.started) != 1:
			t.Errorf("the job %s has run %d times: %+v", id, len(job.started), job)
		case strings.Contains(id, failing):
			dead++
		case job.confirmed.Before(restoreAt) && job.started[0].After(purged):
			rescued++
		}
	}
	if letters := workers.stored(t, "EMAILS_DEAD"); letters < dead || letters > dead+diedTwice || dead == 0 || rescued < 300 {
		t.Errorf("%d jobs were rescued, and %d dead jobs have %d letters", rescued, dead, letters)
	}
}

// ranTwiceAround reports whether a job has run twice, and was running during a purge. The backup has such a job, so a restore
// repeats it.
func (j *ledgerJob) ranTwiceAround(purgeBegan, purgeEnded time.Time) bool {
	return len(j.started) == 2 && j.started[0].Before(purgeEnded) && j.replied.After(purgeBegan)
}
