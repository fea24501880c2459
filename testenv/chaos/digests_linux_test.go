package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	digestCallers, digestEvents, digestUsers = 50, 20_000, 100

	// mailVariable makes the test binary a worker, which appends its mails to that file.
	mailVariable = "DIGEST_MAILS"
)

var digestFlow = holdfast.NewWorkflow[int, any]("SHOP", "digest")

// A mail is one call of a digest's step. A step that runs again after a kill has the same Key.
type mail struct {
	Key    string
	User   int
	Events []int
}

func TestMain(m *testing.M) {
	if path := os.Getenv(mailVariable); path != "" {
		fmt.Fprintln(os.Stderr, sendMails(path))
		return
	}
	m.Run()
}

func connectForEver(urls string) (*nats.Conn, error) {
	return nats.Connect(urls, nats.MaxReconnects(-1), nats.ReconnectBufSize(-1))
}

func sendMails(path string) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	conn, err := connectForEver(os.Getenv("NATS_URL"))
	if err != nil {
		return err
	}
	handler := digestFlow.Handle(func(ctx context.Context, job *holdfast.Job, user int) (any, error) {
		events, err := holdfast.ReceiveAll[int](ctx, job, "events", "alerts", 200*time.Millisecond)
		if err != nil {
			return nil, err
		}
		return holdfast.Step(ctx, job, "mail", func() (any, error) {
			key, err := holdfast.StepKey(ctx, job)
			if err != nil {
				return nil, err
			}
			return "sent", json.NewEncoder(file).Encode(mail{key, user, events})
		})
	})
	return holdfast.New(conn).Work(context.Background(), holdfast.Worker{Concurrency: 20}, handler)
}

// sendEvents sends the events of one caller. Half of the callers rely on the library's own repeats. The others give IDs, and
// send each event again much later, when its digest has probably ended.
func sendEvents(ctx context.Context, urls string, caller int, sent *atomic.Int64) error {
	const each, repeatAfter = digestEvents / digestCallers, 50
	conn, err := connectForEver(urls)
	if err != nil {
		return err
	}
	defer conn.Close()
	client, hasIDs := holdfast.New(conn), caller%2 == 0
	send := func(event int) error {
		options := []holdfast.Option{holdfast.Unique(fmt.Sprint(userOf(event))), holdfast.Message("alerts", event)}
		if hasIDs {
			options = append(options, holdfast.ID(fmt.Sprint(event)))
		}
		bounded, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		_, err := digestFlow.Enqueue(bounded, client, userOf(event), options...)
		return err
	}
	pace := time.Tick(100 * time.Millisecond) // so that digests end, and new ones start
	for i := 0; i < each && err == nil; i++ {
		<-pace
		err = send(caller*each + i)
		sent.Add(1)
		if hasIDs && i >= repeatAfter && err == nil {
			err = send(caller*each + i - repeatAfter)
		}
	}
	return err
}

// userOf gives the callers different users at each time.
func userOf(event int) int { return (event + event/digestUsers) % digestUsers }

func TestEachEventIsInOneDigestThroughKills(t *testing.T) {
	long(t)
	const eventsPerWorkerKill, eventsPerLeaderKill = 500, 3500
	s, dir := newShop(t, 3), t.TempDir()
	must(t, "adding the queue", s.run("queue add SHOP --ack-wait 3s", new(any)))
	mails := filepath.Join(dir, "mails")
	startWorker := func() *process.Child {
		env := []string{mailVariable + "=" + mails, "NATS_URL=" + s.cluster.URLs()}
		worker, err := process.StartChild(filepath.Join(dir, "workers.log"), env, os.Args[0])
		must(t, "starting a worker", err)
		t.Cleanup(func() { _ = worker.Kill() })
		return worker
	}
	workers := []*process.Child{startWorker(), startWorker(), startWorker()}

	var sent atomic.Int64
	var group errgroup.Group
	for caller := range digestCallers {
		group.Go(func() error { return sendEvents(t.Context(), s.cluster.URLs(), caller, &sent) })
	}
	for next := int64(eventsPerWorkerKill); next < digestEvents; next += eventsPerWorkerKill {
		poll.For(t, fmt.Sprint("event ", next), func() bool { return sent.Load() >= next })
		must(t, "killing a worker", workers[0].Kill())
		workers = append(workers[1:], startWorker())
		if next%eventsPerLeaderKill == 0 {
			leader, err := s.cluster.Leader(t.Context(), 1)
			must(t, "finding the leader", err)
			must(t, "killing the leader", leader.Kill())
			t.Logf("killed the leader after %d events", sent.Load())
			must(t, "starting the node again", processtest.Boot(t.Context(), s.cluster))
		}
	}
	must(t, "sending", group.Wait())
	poll.Until(t, func() error {
		counts, err := s.client.Queue("SHOP").Counts(t.Context())
		if err == nil && counts != (holdfast.Counts{}) {
			err = fmt.Errorf("the queue has %+v", counts)
		}
		return err
	})
	checkMails(t, mails)
}

func checkMails(t *testing.T, path string) {
	t.Helper()
	lines, err := os.ReadFile(path)
	must(t, "reading the mails", err)
	byKey, digestsOf, repeats := map[string][]int{}, make([]int, digestEvents), 0
	for line := range bytes.Lines(lines) {
		var m mail
		must(t, "decoding a mail", json.Unmarshal(line, &m))
		if earlier, repeated := byKey[m.Key]; repeated {
			repeats++
			if !slices.Equal(earlier, m.Events) {
				t.Errorf("a step ran again with the events %v, after %v", m.Events, earlier)
			}
			continue
		}
		byKey[m.Key] = m.Events
		for _, event := range m.Events {
			digestsOf[event]++
			if userOf(event) != m.User {
				t.Errorf("event %d went to user %d", event, m.User)
			}
		}
	}
	for event, count := range digestsOf {
		if count != 1 {
			t.Errorf("event %d is in %d digests", event, count)
		}
	}
	t.Logf("%d events are in %d digests, and %d steps ran again", digestEvents, len(byKey), repeats)
}
