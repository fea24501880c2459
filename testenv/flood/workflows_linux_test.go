package flood

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	sleepers, sleeperSlots     = 2000, 100
	sleeperSteps, sleeperBytes = 20, 1_000_000
)

func TestASmallNodeHoldsAndWakesLargeWorkflows(t *testing.T) {
	const budget = 256
	cluster, err := process.New(process.Config{
		Bin: binary(t), Dir: t.TempDir(), Nodes: 1, Args: []string{fmt.Sprintf("--memory=%dMiB", budget)},
	})
	must(t, err)
	t.Cleanup(cluster.Close)
	must(t, cluster.StartAll())
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	must(t, cluster.WaitReady(ctx))
	w := sleeperClient{connect(t, cluster.Nodes[0])}
	must(t, w.expect(ctx, "$JS.API.JOB.DECLARE.Q", "{}", `"workflows":true`))
	for _, phase := range []struct {
		name, counts string
		run          func(ctx context.Context, i int64) error
	}{
		{"sleep", fmt.Sprintf(`"delayed":%d`, sleepers), w.saveAndSleep},
		{"wake", fmt.Sprintf(`"ready":%d`, sleepers), w.wake},
		{"finish", `"delayed":0,"ready":0,"running":0,"dead":0`, w.replayAndFinish},
	} {
		var started atomic.Int64
		began := time.Now()
		slots, running := errgroup.WithContext(ctx)
		for range sleeperSlots {
			slots.Go(func() (err error) {
				for i := started.Add(1); i <= sleepers && err == nil; i = started.Add(1) {
					err = phase.run(running, i)
				}
				return err
			})
		}
		err := slots.Wait()
		t.Logf("%s: %v", phase.name, time.Since(began).Round(time.Second))
		checkNode(t, cluster.Nodes[0], budget)
		must(t, err)
		must(t, w.expect(ctx, "$JS.API.CONSUMER.INFO.Q.workers", "", phase.counts))
	}
}

// sleeperClient speaks the job protocol itself, because the server's module cannot import the library.
type sleeperClient struct{ *nats.Conn }

// expect checks that the answer to a request contains a text, or is empty if that is.
func (w sleeperClient) expect(ctx context.Context, subject, body, want string) error {
	m, err := w.RequestWithContext(ctx, subject, []byte(body))
	if err == nil && (!bytes.Contains(m.Data, []byte(want)) || (want == "" && len(m.Data)+len(m.Header) > 0)) {
		return fmt.Errorf("%s %.80q got %v %.2000q, want %q", subject, body, m.Header, m.Data, want)
	}
	return err
}

func (w sleeperClient) pull(ctx context.Context) (*nats.Msg, error) {
	inbox, err := w.SubscribeSync(w.NewInbox())
	if err != nil {
		return nil, err
	}
	defer func() { _ = inbox.Unsubscribe() }() // fails only on a closed connection
	const next = "$JS.API.CONSUMER.MSG.NEXT.Q.workers"
	if err := w.PublishRequest(next, inbox.Subject, []byte(`{"batch":1,"holdfast_workflows":true}`)); err != nil {
		return nil, err
	}
	return inbox.NextMsgWithContext(ctx)
}

// entryOf returns a job's entry with its line feed. Its value is noise, which the store cannot compress.
func entryOf(job *nats.Msg, index int) []byte {
	seed := [32]byte{byte(index)}
	copy(seed[1:], job.Data)
	noise := make([]byte, base64.StdEncoding.DecodedLen(sleeperBytes/sleeperSteps))
	_, _ = rand.NewChaCha8(seed).Read(noise) // never fails
	head := fmt.Appendf(nil, "{\"kind\":\"step\",\"name\":\"%d\",\"state\":\"done\"}\t\"", index)
	return append(base64.StdEncoding.AppendEncode(head, noise), "\"\n"...)
}

func (w sleeperClient) saveAndSleep(ctx context.Context, i int64) error {
	if err := w.expect(ctx, "q.agent", fmt.Sprint(i), `"seq"`); err != nil {
		return err
	}
	job, err := w.pull(ctx)
	for at := 0; at < sleeperSteps && err == nil; at++ {
		err = w.expect(ctx, job.Reply, fmt.Sprintf("+JOURNAL {\"at\":%d,\"count\":1}\n%s", at, entryOf(job, at)), "+SAVED")
	}
	if err != nil {
		return err
	}
	return w.expect(ctx, job.Reply, `+AWAIT {"suspend":true,"waits":[{"name":"nap","signals":["up"],"timeout":86400000}]}`, "")
}

func (w sleeperClient) wake(ctx context.Context, seq int64) error {
	return w.expect(ctx, "$JS.API.JOB.SIGNAL.Q", fmt.Sprintf(`{"seq":%d,"name":"up"}`, seq), `"state":"ready"`)
}

func (w sleeperClient) replayAndFinish(ctx context.Context, _ int64) error {
	job, err := w.pull(ctx)
	if err != nil {
		return err
	}
	for at := 0; at < sleeperSteps; {
		page, err := w.RequestWithContext(ctx, job.Reply, fmt.Append(nil, "+READ ", at))
		if err != nil {
			return err
		}
		lines, ok := bytes.CutPrefix(page.Data, []byte("+LINES\n"))
		if !ok || len(lines) == 0 {
			return fmt.Errorf("reading job %s from entry %d: got %v %.200q", job.Data, at, page.Header, page.Data)
		}
		for line := range bytes.Lines(lines) {
			if !bytes.HasSuffix(line, entryOf(job, at)) {
				return fmt.Errorf("entry %d of job %s has changed", at, job.Data)
			}
			at++
		}
	}
	return w.expect(ctx, job.Reply, "+ACK", "")
}
