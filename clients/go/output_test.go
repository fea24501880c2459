package holdfast

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

func readTranscript[A, R any](t *testing.T, job *Ref[A, R]) *Transcript {
	t.Helper()
	var transcript Transcript
	for event, err := range job.Follow(t.Context(), FollowOptions{}) {
		equal(t, err, nil)
		transcript.Add(event)
	}
	return &transcript
}

// sentOutput applies the replies that a fake server has got, and returns the lines and the number of replies.
func (s *fakeServer) sentOutput() (lines []outputLine, replies int) {
	var output memoryOutput
	for _, m := range locked(s, &s.requests) {
		for _, fields := range entries(m, 3) {
			output.apply(&loop.Reply{Lease: &loop.Lease{Job: leasedJob{&Job{}}}, Headers: string(fields[1])}, 1)
			replies++
		}
	}
	return output.lines, replies
}

func TestOnceKeyIsThatOfTheProtocol(t *testing.T) {
	var keys onceKeys
	line, listed := outputLine{Topic: "status", Value: []byte(`"started"`)}, hdrEmitted+": AAAAAAAAAAAA1r11xJK2GmAN\r\n"
	equal(t, fmt.Sprintln(keys.next(line, listed)), "1r11xJK2GmAN true\n")
	_, stored := keys.next(line, listed)
	equal(t, stored, false)
}

func TestParallelStepsAndTheirGoroutinesHaveTheirOwnScopes(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			var group sync.WaitGroup
			for _, name := range []string{"a", "panics", "b"} {
				group.Go(func() {
					_, _ = StepWith(ctx, job, name, func() (any, error) {
						emit := job.Emitter()
						time.AfterFunc(time.Second, func() { must(0, emit(name, "helper ")) })
						time.AfterFunc(time.Second, func() { must(0, job.Emit("unbound", "x")) })
						time.AfterFunc(3*time.Second, func() { must(0, emit(name, "leaked")) })
						transport.Sleep(ctx, 2*time.Second)
						must(0, job.Emit(name, "own"))
						if name == "panics" {
							panic(name)
						}
						return nil, nil
					}, MaxAttempts(1))
				})
			}
			group.Wait()
			return transport.Sleep(ctx, time.Minute), nil
		})
		equal(t, f.finish(), true)
		got := readTranscript(t, f.Ref)
		equal(t, []string{got.Text("a"), got.Text("panics"), got.Text("b"), got.Text("unbound")}, "[helper own  helper own xxx]")
		equal(t, f.log.logged("call Job.Emitter"), 1)
	})
}

func TestSuspensionEmitsNothingFromErrorHandling(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			f.log.set(func() { f.draining = len(f.effects) == 0 })
			f.note("run")
			if err := errors.Join(f.step(ctx, job, "a", nil), Sleep(ctx, job, "nap", time.Hour)); err != nil {
				return nil, errors.Join(err, job.Emit("status", "failed"))
			}
			return nil, job.Emit("status", "done")
		})
		equal(t, f.finish(), nil)
		equal(t, readTranscript(t, f.Ref).Text("status"), "done")
	})
}

func TestLogHandler(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.deploy(func(_ context.Context, job *Job, _ int) (any, error) {
			logger := slog.New(job.LogHandler(nil))
			logger.Debug("hidden")
			logger.With("order", 17).WithGroup("card").Warn("was declined", "reason", "no funds")
			job.Log(strings.Repeat("\x00é", maxOutputValue))
			return nil, nil
		})
		equal(t, f.finish(), nil)
		lines := readTranscript(t, f.Ref).Lines()
		equal(t, len(lines), 2)
		equal(t, must(decode[string](lines[0].Value)), `was declined order=17 card.reason="no funds"`)
		equal(t, []any{lines[0].Level, lines[0].Attempt, lines[0].Time.Equal(time.Now())}, "[warn 1 true]")
		equal(t, len(lines[1].Value) <= maxOutputValue && strings.HasSuffix(string(lines[1].Value), `…"`), true)
	})
}

func TestOutputIsBatchedAndAMissingHistoryIsReportedOnce(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.intercept = func(m *nats.Msg) (*nats.Msg, error) {
			if strings.Contains(m.Subject, ".DECLARE.") {
				return text(`{"consumer":"workers"}`), nil
			}
			return nil, nil
		}
		defer startWorker(t, c, Worker{}, func(ctx context.Context, job *Job, _ int) (int, error) {
			for i := range 70 {
				must(0, job.Emit("token", i))
				transport.Sleep(ctx, 7*time.Millisecond)
			}
			return 0, nil
		})()
		s.deliver(numberTask.template.Task, 1)
		lines, _ := s.sentOutput()
		equal(t, len(lines), 1)
		pass(time.Second)
		lines, replies := s.sentOutput()
		equal(t, []int{len(lines), replies}, "[70 11]")
		equal(t, s.logged("no history"), 1)
	})
}

func TestOutputNeverChangesAnOutcome(t *testing.T) {
	for name, tt := range map[string]struct {
		count, bytes int
		maxPayload   int64
		flushAnswer  string
		gap          bool
	}{
		"several headers":            {count: 40, bytes: 50_000, maxPayload: 1 << 20},
		"full buffer":                {count: 120, bytes: 50_000, maxPayload: 1 << 20, gap: true},
		"small max_payload":          {count: 100, bytes: 500, maxPayload: 4096},
		"line above max_payload":     {count: 2, bytes: 5000, maxPayload: 4096, gap: true},
		"value above the limit":      {count: 1, bytes: maxOutputValue, maxPayload: 1 << 20, gap: true},
		"flushes without that lease": {count: 40, bytes: 50_000, maxPayload: 1 << 20, flushAnswer: loop.AnswerLeaseLost, gap: true},
	} {
		t.Log(name)
		withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
			s.maxPayload = tt.maxPayload
			s.answers["+WPI"] = tt.flushAnswer
			stop := startWorker(t, c, Worker{}, func(_ context.Context, job *Job, _ int) (int, error) {
				for range tt.count {
					must(0, job.Emit("token", strings.Repeat("x", tt.bytes)))
				}
				return 7, job.Emit("last", nil)
			})
			s.set(func() { s.latency = time.Millisecond })
			s.deliver(numberTask.template.Task, 1)
			stop()
			s.wantReplies("1 +ACK 7")
			lines, _ := s.sentOutput()
			equal(t, slices.ContainsFunc(lines, func(line outputLine) bool { return line.Type == outputGap }), tt.gap)
			equal(t, tt.gap || len(lines) == tt.count+1, true)
			equal(t, lines[len(lines)-1].Topic, "last")
			equal(t, c.outputBytes.Load(), 0)
		})
	}
}

func TestFollowStartsAgainAfterAGapAndKeepsToItsJob(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		pages := []string{
			`{"seq":4,"next":10,"lines":[{"position":9,"topic":"t","value":"evicted"}]}`,
			`{"error":{"code":503,"err_code":10008}}`,
			`{"seq":4,"next":31,"gap":true,"lines":[{"position":30,"topic":"t","value":"new"},{"type":"later"}],"end":{"for":4}}`,
			`{"seq":4,"state":"done"}`,
		}
		s.intercept = func(*nats.Msg) (*nats.Msg, error) {
			page := pages[0]
			pages = pages[1:]
			return text(page), nil
		}
		got := readTranscript(t, numberTask.ByID(c, "id"))
		equal(t, []any{got.Text("t"), got.Incomplete(), got.Ended(), got.Position(), len(pages)}, "[new true true 31 0]")
		equal(t, string(s.requests[2].Data), `{"seq":4,"follow":true,"wait":"5s","output_after":10}`)
	})
}
