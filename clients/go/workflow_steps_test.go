package holdfast

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

func errorOf(_ any, err error) error { return err }

// durableCalls makes each call that only a workflow can make.
var durableCalls = map[string]func(context.Context, *Job) error{
	"Step":     func(ctx context.Context, job *Job) error { return errorOf(Step[int](ctx, job, "a", nil)) },
	"StepWith": func(ctx context.Context, job *Job) error { return errorOf(StepWith[int](ctx, job, "a", nil)) },
	"Sleep":    func(ctx context.Context, job *Job) error { return Sleep(ctx, job, "a", time.Hour) },
	"WaitFor": func(ctx context.Context, job *Job) error {
		_, _, err := WaitFor[int](ctx, job, "a", time.Hour)
		return err
	},
	"Receive": func(ctx context.Context, job *Job) error {
		_, _, err := Receive[int](ctx, job, "a", "topic", time.Hour)
		return err
	},
	"WaitForAny": func(ctx context.Context, job *Job) error {
		_, _, err := WaitForAny[int](ctx, job, "a", Sources{}, time.Hour)
		return err
	},
	"Map": func(ctx context.Context, job *Job) error { return errorOf(Map(ctx, job, "a", numberTask, []int{1})) },
	"MapWith": func(ctx context.Context, job *Job) error {
		return errorOf(MapWith(ctx, job, "a", numberTask, []int{1}))
	},
	"MapSettled": func(ctx context.Context, job *Job) error {
		return errorOf(MapSettled(ctx, job, "a", numberTask, []int{1}))
	},
	"Restart": func(ctx context.Context, job *Job) error { return numberTask.Restart(ctx, job, 1) },
}

func TestDurableCallInAPlainTaskFailsATestClient(t *testing.T) {
	task := NewTask[int, any]("Q", "order", OnFailure(undoTask))
	for name, call := range durableCalls {
		for _, c := range []*TestClient{NewTestClient(), NewStrictTestClient()} {
			must(task.Enqueue(t.Context(), c.Client, 1))
			err := c.Drain(t.Context(), task.Handle(func(ctx context.Context, job *Job, _ int) (any, error) {
				t.Errorf("%s has returned %v", name, call(ctx, job))
				return nil, nil
			}))
			want := `task "order" calls ` + name + ", which only a workflow can do; declare the task with NewWorkflow"
			wantError(t, err, ErrInvalid, want)
			equal(t, len(c.memory.jobs), 1)
		}
	}
}

func TestPlainTaskCannotSwallowItsPutOff(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		var sent []string
		s.intercept = func(m *nats.Msg) (*nats.Msg, error) {
			for _, reply := range entries(m, 3) {
				sent = append(sent, string(reply[1]))
			}
			return nil, nil
		}
		c.middleware = []Middleware{{Run: func(ctx context.Context, _ *Job, next func(context.Context) error) error {
			if err := next(ctx); !errors.Is(err, ErrSuspended) {
				t.Errorf("middleware got %v", err)
			}
			return nil
		}}}
		settings := Worker{OnError: func(_ *Job, err error) { t.Errorf("OnError got %v", err) }}
		defer startWorker(t, c, settings, func(ctx context.Context, job *Job, n int) (int, error) {
			if n == 1 {
				defer func() { _ = recover() }()
				return 0, durableCalls["Step"](ctx, job)
			}
			err := inGroup(ctx, func(ctx context.Context) error { return durableCalls["Sleep"](ctx, job) })
			if !errors.Is(err, ErrSuspended) || ctx.Err() == nil {
				t.Errorf("a goroutine got %v, and the context has %v", err, ctx.Err())
			}
			return 0, map[int]error{2: nil, 3: errBroken}[n]
		})()
		for seq := 1; seq <= 3; seq++ {
			s.deliver("number", seq)
			s.wantReplies(fmt.Sprint(seq, " +SNOOZE 1h0m0s (unstarted)"))
		}
		const why = `task "number" calls Step, which only a workflow can do; declare the task with NewWorkflow`
		equal(t, wire.FindHeader(locked(s, &sent)[0], hdrUnreadable), why)
		equal(t, strings.Contains(fmt.Sprint(locked(s, &sent)), hdrCheckpoint), false)
		equal(t, []int{s.logged("NewWorkflow"), s.logged("\n")}, "[1 1]")
	})
}

func TestTimeoutOfAResultSaysWhyTheJobIsPutOff(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.latency = time.Second
		s.intercept = func(*nats.Msg) (*nats.Msg, error) {
			return text(`{"seq":1,"state":"delayed","held_by":"unreadable","put_off":"declare the task with NewWorkflow"}`), nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		wantError(t, errorOf(numberTask.BySeq(c, 1).Result(ctx)), context.DeadlineExceeded, "with NewWorkflow")
	})
}

// setCheckpoint gives the workflow's job the steps that it has saved as a plain task.
func (f *flow) setCheckpoint(steps string) {
	job := f.memory.jobs[0]
	job.headers = job.headers.with(hdrCheckpoint, base64.StdEncoding.EncodeToString([]byte(`{"steps":[`+steps+`]}`)))
}

func TestWorkflowContinuesACheckpoint(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.setCheckpoint(`{"name":"charge","kind":"step","value":"paid"},{"name":"nap","kind":"sleep"},` +
			`{"name":"a","kind":"signal","state":"received","value":7},{"name":"b","kind":"signal","state":"waiting"}`)
		f.deployWith(func(ctx context.Context, job *Job, _ int) (any, error) {
			err := errors.Join(f.step(ctx, job, "charge", nil), Sleep(ctx, job, "nap", time.Hour))
			a, _, errA := WaitFor[int](ctx, job, "a", time.Hour)
			_, received, errB := WaitFor[int](ctx, job, "b", time.Hour)
			return fmt.Sprint(a, received, job.Version), errors.Join(err, errA, errB, f.step(ctx, job, "ship", nil))
		}, Version(2))
		f.advance(0)
		equal(t, []any{f.info().Result, f.effects}, "[7 false 0 [ship]]")
	})
}

func TestFailureTaskReadsACheckpoint(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.deployWith(f.order)
		f.intercept = func(body string) string {
			const saved = `{"steps":[{"name":"charge","kind":"step","value":17},{"name":"nap","kind":"sleep"}]}`
			return map[string]string{
				"+READ 0 failure": answerLines + "0\t" + `{"kind":"checkpoint"}` + "\t" + saved + "\n",
				"+READ 1 failure": answerLines,
			}[body]
		}
		equal(t, f.Cancel(t.Context()), nil)
		f.finish()
		equal(t, f.effects, []string{`undo {"charge":17}{}`})
	})
}

// payOrInvoice tries a card, and sends an invoice if that fails. It then makes the wait, and ships after a sleep.
func (f *flow) payOrInvoice(wait func(context.Context, *Job) error, end *error) flowHandler {
	return func(ctx context.Context, job *Job, _ int) (any, error) {
		err := f.step(ctx, job, "card", nil)
		failure := fmt.Sprint(err)
		if isStepFailure(err) {
			err = f.step(ctx, job, "invoice", nil)
		}
		err = errors.Join(err, wait(ctx, job), Sleep(ctx, job, "later", time.Hour), f.step(ctx, job, "ship", nil))
		return failure, errors.Join(err, *end)
	}
}

func TestFailureThatAPlainTaskHasCaughtIsReplayed(t *testing.T) {
	for call, saved := range map[string]string{
		"Sleep":   `{"name":"a","kind":"sleep"}`,
		"WaitFor": `{"name":"a","kind":"signal","state":"waiting"}`,
		"Map":     `{"name":"a","kind":"map","state":"starting","batch":"b","count":1}`,
	} {
		withFlow(t, func(t *testing.T, f *flow) {
			f.setCheckpoint(`{"name":"invoice","kind":"step","value":"sent"},` + saved)
			var end error
			handler := f.payOrInvoice(durableCalls[call], &end)
			f.deploy(handler)
			f.advance(time.Minute)
			end = errBroken
			f.wantDeath("broken")
			end = nil
			f.redrive()
			equal(t, f.finish(), `step "card" failed: `+unsavedFailure)
			equal(t, f.effects, []string{"ship"})
		})
	}
}

func TestUnsavedFailureThatEscapesPutsTheJobOff(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.setCheckpoint(`{"name":"nap","kind":"sleep"}`)
		f.deployWith(func(ctx context.Context, job *Job, _ int) (any, error) {
			return nil, Permanent(fmt.Errorf("wrapped: %w", f.step(ctx, job, "new", nil)))
		})
		f.advance(time.Hour)
		equal(t, []any{f.info().HeldBy, f.info().Attempts, f.log.logged("remove the step if it is new")}, "[unreadable 0 1]")
		f.deployWith(func(ctx context.Context, job *Job, _ int) (any, error) {
			return "done", errors.Join(Sleep(ctx, job, "nap", time.Hour), f.step(ctx, job, "new", nil))
		})
		equal(t, []any{f.finish(), f.effects}, "[done [new]]")
	})
}

func TestForgottenStepOfACheckpointRunsAgain(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.setCheckpoint(`{"name":"charge","kind":"step","value":"paid"},{"name":"nap","kind":"sleep"}`)
		f.memory.jobs[0].appendLine(f.memory.now, `{"kind":"forget","name":"charge"}`+"\n")
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			return "done", errors.Join(f.step(ctx, job, "charge", nil), Sleep(ctx, job, "nap", time.Hour))
		})
		equal(t, []any{f.finish(), f.effects}, "[done [charge]]")
	})
}

func TestEachStepHasOneKey(t *testing.T) {
	c := NewTestClient()
	var mu sync.Mutex
	uses := map[string]int{}
	handler := payTask.Handle(func(ctx context.Context, job *Job, _ int) (string, error) {
		_, err := StepKey(ctx, job)
		equal(t, strings.Contains(err.Error(), "inside the step's function"), true)
		charge := func() (any, error) {
			_, _ = StepKey(ctx, job)
			key, err := StepKey(ctx, job)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				uses[key]++
			}
			if err == nil && uses[key] < 3 {
				err = errors.New("the bank is busy")
			}
			return nil, err
		}
		errs := make([]error, 2)
		var steps sync.WaitGroup
		for i := range errs {
			steps.Go(func() { _, errs[i] = Step(ctx, job, fmt.Sprint("charge-", i), charge) })
		}
		steps.Wait()
		return "", errors.Join(errs...)
	})
	must(payTask.Enqueue(t.Context(), c.Client, 0))
	must(payTask.Enqueue(t.Context(), c.Client, 0))
	equal(t, c.Drain(t.Context(), handler), nil)
	equal(t, slices.Collect(maps.Values(uses)), []int{3, 3, 3, 3})
}
