package holdfast

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

var (
	undoTask  = NewTask[int, any]("Q", "undo")
	flowTask  = NewWorkflow[int, any]("Q", "flow", MaxAttempts(5), OnFailure(undoTask))
	errHiccup = errors.New("hiccup")
	errBroken = Permanent(errors.New("broken"))
)

// A flow is one job of a workflow on a test client, in virtual time.
type flow struct {
	*TestClient
	*Ref[int, any]

	t        *testing.T
	handlers []Handler
	log      fakeServer
	// intercept, unless it returns "", replaces the test client's answer to a reply, which then has no effect.
	intercept func(body string) string
	draining  bool

	mu      sync.Mutex
	effects []string
}

type flowOwner struct {
	jobOwner
	loop.Sender

	flow *flow
}

func (o flowOwner) draining() bool { return locked(&o.flow.log, &o.flow.draining) }

func (o flowOwner) Send(r *loop.Reply) {
	r.Answer = o.flow.intercept(r.Body)
	if r.Answer == "" {
		o.Sender.Send(r)
	} else {
		r.Done(r)
	}
}

func withFlow(t *testing.T, test func(*testing.T, *flow), options ...Option) {
	synctest.Test(t, func(t *testing.T) {
		f := &flow{t: t, intercept: func(string) string { return "" }}
		f.TestClient = NewTestClient(WithLogger(slog.New(slog.NewTextHandler(&f.log, nil))), WithMiddleware(Middleware{
			Run: func(ctx context.Context, job *Job, next func(context.Context) error) error {
				owner := flowOwner{job.owner, job.lease.Sender, f}
				job.owner, job.lease.Sender = owner, owner
				return next(ctx)
			},
		}))
		f.Ref = must(flowTask.Enqueue(t.Context(), f.Client, 1, options...))
		test(t, f)
	})
}

// deploy sets the workflow's handler. Its children fail for negative numbers.
func (f *flow) deploy(run func(context.Context, *Job, int) (any, error)) {
	f.handlers = []Handler{flowTask.Handle(run), numberTask.Handle(func(_ context.Context, _ *Job, n int) (int, error) {
		if n < 0 {
			return 0, errBroken
		}
		return 2 * n, nil
	})}
}

// step runs a step that notes its name and returns err.
func (f *flow) step(ctx context.Context, job *Job, name string, err error) error {
	_, err = Step(ctx, job, name, func() (string, error) { return f.note(name), err })
	return err
}

func (f *flow) slowStep(ctx context.Context, job *Job, name string, d time.Duration) error {
	_, err := Step(ctx, job, name, func() (bool, error) {
		f.note(name)
		return transport.Sleep(ctx, d), ctx.Err()
	})
	return err
}

func (f *flow) note(effect string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.effects = append(f.effects, effect)
	return effect
}

func (f *flow) advance(d time.Duration) {
	f.t.Helper()
	equal(f.t, f.Advance(f.t.Context(), d, f.handlers...), nil)
}

// finish runs all jobs through their failures, and returns the workflow's result or error.
func (f *flow) finish() any {
	for failed := true; failed; {
		failed = f.Drain(f.t.Context(), f.handlers...) != nil
	}
	result, err := f.Result(f.t.Context())
	if err != nil {
		return err
	}
	return result
}

func (f *flow) wantDeath(part string) {
	f.t.Helper()
	err, _ := f.finish().(error)
	wantError(f.t, err, ErrDead, part)
}

func (f *flow) info() *Info[int, any] { return must(f.Info(f.t.Context())) }

// allJobs returns a task's jobs in any state, in the order in which they were enqueued.
func allJobs[A, R any](c *TestClient, task *Task[A, R]) (jobs []*Info[A, R]) {
	for _, job := range c.memory.jobs {
		if job.task == task.template.Task {
			info := c.memory.describeJob(job)
			job.addToInfo(info)
			jobs = append(jobs, typedInfo[A, R](info))
		}
	}
	return jobs
}

// redrive does to the workflow's job what a server does.
func (f *flow) redrive() {
	job := f.memory.jobs[0]
	job.appendLine(f.memory.now, `{"kind":"redrive"}`+"\n")
	job.State, f.memory.open = "", append(f.memory.open, job)
}

func isStepFailure(err error) bool { return errors.As(err, new(*StepFailedError)) }

// inGroup runs branches as errgroup.WithContext does.
func inGroup(ctx context.Context, branches ...func(context.Context) error) (first error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var group sync.WaitGroup
	var once sync.Once
	for _, branch := range branches {
		group.Go(func() {
			if err := branch(ctx); err != nil {
				once.Do(func() { first = err; cancel(err) })
			}
		})
	}
	group.Wait()
	return first
}

func TestRefundedOrderNeverShips(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		seen := map[string]int{}
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			err := f.step(ctx, job, "ship", Permanent(&net.AddrError{Err: "unknown", Addr: "x"}))
			if failed := new(StepFailedError); errors.As(err, &failed) {
				seen[fmt.Sprintf("%s %s %s", failed.Type, failed.Message, failed.Fields)]++
			}
			return nil, errors.Join(err, f.step(ctx, job, "refund", nil), Sleep(ctx, job, "nap", time.Hour))
		})
		f.wantDeath(`step "ship" failed`)
		f.redrive()
		f.wantDeath(`step "ship" failed`)
		equal(t, f.effects, "[ship refund]")
		equal(t, seen, `map[net.AddrError address x: unknown {"Err":"unknown","Addr":"x"}:3]`)
	})
}

func TestRedriveRetriesAFailureThatEscaped(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			return StepWith(ctx, job, "ship", func() (int, error) {
				if f.note("ship"); len(f.effects) < 4 {
					panic("no truck")
				}
				return len(f.effects), nil
			}, MaxAttempts(2), Backoff(time.Hour, 0))
		})
		f.advance(29 * time.Minute)
		equal(t, f.info().Steps[0].State, "retrying")
		f.wantDeath("no truck")
		f.redrive()
		equal(t, f.finish(), 4)
		equal(t, f.log.logged("no truck"), 3)
	})
}

func TestParentClaimsAFailedChildBeforeItRefunds(t *testing.T) {
	for answer, want := range map[string]string{"": "[acted refund]", answerBatchChanged: "[acted]"} {
		withFlow(t, func(t *testing.T, f *flow) {
			f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
				results, err := Map(ctx, job, "ship", numberTask, []int{1, -1})
				if isStepFailure(err) && errors.Is(err, ErrDead) {
					return nil, f.step(ctx, job, "refund", nil)
				}
				return results, err
			})
			f.intercept = func(body string) string {
				if !strings.Contains(body, `"acted":[{"batch":`) {
					return ""
				}
				f.note("acted")
				f.memory.jobs[2].State = stateDone // as after a redrive
				return answer
			}
			f.finish()
			equal(t, f.effects, want)
			equal(t, []any{f.info().State, len(allJobs(f.TestClient, numberTask))}, "[done 2]")
		})
	}
}

func TestSettledMapKeepsItsFailures(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		items := make([]int, 2*failuresPerEntry+3)
		for i := range items {
			items[i] = 1 - i
		}
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			all, err := MapSettled(ctx, job, "all", numberTask, items, MaxAttempts(7))
			if err != nil {
				return nil, err
			}
			items, f.memory.jobs[3].State = nil, stateDone
			text := fmt.Sprint(all[0], errors.Is(all[2].Err, ErrDead), errors.Is(all[len(all)-1].Err, ErrDead))
			return text, Sleep(ctx, job, "nap", time.Hour)
		})
		equal(t, f.finish(), "{2 <nil>} true true")
		child := allJobs(f.TestClient, numberTask)[0]
		equal(t, []any{child.Priority, child.MaxAttempts}, "[7 7]")
	}, PriorityHigh)
}

func TestEarliestEventWinsOnALateWorker(t *testing.T) {
	for delay, want := range map[time.Duration]string{time.Minute: "{b 1} true", 2 * time.Hour: "{ 0} false"} {
		withFlow(t, func(t *testing.T, f *flow) {
			ctx := t.Context()
			f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
				event, ok, err := WaitForAny[int](ctx, job, "race", Sources{[]string{"a", "b"}, []string{"chat"}}, time.Hour)
				return fmt.Sprint(event, ok), err
			})
			f.advance(0)
			equal(t, errors.Join(f.Advance(ctx, delay), f.Signal(ctx, "b", 1), f.Signal(ctx, "a", 2)), nil)
			must(f.Send(ctx, "chat", 3))
			equal(t, f.Advance(ctx, 24*time.Hour), nil)
			equal(t, f.finish(), want)
			equal(t, f.info().Unread, "map[chat:1]")
		})
	}
}

func TestSleepsOverlapEvenIfAGoroutineIsLate(t *testing.T) {
	for late, warnings := range map[time.Duration]int{0: 0, time.Second: 1} {
		withFlow(t, func(t *testing.T, f *flow) {
			f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
				nap := func(name string, busy time.Duration) func(context.Context) error {
					return func(ctx context.Context) error {
						<-time.After(busy)
						return Sleep(ctx, job, name, 3*time.Second)
					}
				}
				return nil, inGroup(ctx, nap("a", 0), nap("b", 0), nap("c", late))
			})
			equal(t, f.finish(), nil)
			equal(t, f.info().Ended.Sub(f.info().Enqueued), "3s")
			equal(t, f.log.logged("move slow work into steps"), warnings)
		})
	}
}

func TestHandlersEndDropsItsWaits(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			go func() { _, _, _ = WaitFor[any](ctx, job, "never", Forever) }()
			<-time.After(time.Second)
			return "over", nil
		})
		equal(t, f.finish(), "over")
	})
}

func TestStepCancelledByASiblingsFailureStaysCancelled(t *testing.T) {
	for compensate, want := range map[bool]string{true: "[ship pay refund]", false: "[ship pay ship pay]"} {
		withFlow(t, func(t *testing.T, f *flow) {
			f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
				err := inGroup(ctx,
					func(ctx context.Context) error { return f.slowStep(ctx, job, "ship", time.Minute) },
					func(ctx context.Context) error { return Sleep(ctx, job, "nap", time.Hour) },
					func(ctx context.Context) error {
						<-time.After(time.Millisecond)
						return f.step(ctx, job, "pay", errBroken)
					})
				if compensate && isStepFailure(err) {
					err = errors.Join(err, f.step(ctx, job, "refund", nil))
				}
				return nil, err
			})
			f.wantDeath(`step "pay" failed`)
			f.redrive()
			f.wantDeath(`step "pay" failed`)
			equal(t, f.effects, want)
		})
	}
}

func TestStepIsRetriedWithItsInnerStepsWhileASiblingRuns(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			return nil, inGroup(ctx,
				func(ctx context.Context) error { return f.slowStep(ctx, job, "slow", time.Minute) },
				func(ctx context.Context) error {
					<-time.After(time.Millisecond)
					_, err := StepWith(ctx, job, "outer", func() (any, error) {
						return nil, errors.Join(f.step(ctx, job, "a", nil), f.step(ctx, job, "b", errHiccup))
					}, MaxAttempts(2))
					return err
				})
		})
		f.wantDeath(`step "outer" failed: hiccup`)
		equal(t, []any{f.effects, f.memory.jobs[0].runs}, "[[slow a b b] 1]")
	})
}

func TestMonthlyFailuresDoNotAddUp(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		const month = 30 * 24 * time.Hour
		failed := map[int]bool{}
		failOnce := func(key int) (err error) {
			if !failed[key] {
				failed[key], err = true, errHiccup
			}
			return err
		}
		f.deploy(func(ctx context.Context, job *Job, _ int) (_ any, err error) {
			for i := 1; i <= 12 && err == nil; i++ {
				_, err = Step(ctx, job, fmt.Sprint("charge-", i), func() (int, error) { return i, failOnce(i) })
				if err == nil {
					err = Sleep(ctx, job, fmt.Sprint("month-", i), month)
				}
				if err == nil {
					err = failOnce(-i)
				}
			}
			return len(failed), err
		})
		equal(t, f.finish(), 24)
		equal(t, f.info().Ended.Sub(f.info().Enqueued) <= 12*(month+2*time.Second), true) // a backoff for each failure
	})
}

func TestChangingNamesAreNoProgress(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			return nil, errors.Join(f.step(ctx, job, fmt.Sprint(len(f.effects)), nil), errHiccup)
		})
		f.wantDeath("no attempts left")
		equal(t, len(f.effects), 5)
	})
}

func TestEachStepSendsOnlyItsOwnValue(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		writes, largest := 0, 0
		f.intercept = func(body string) string {
			writes, largest = writes+1, max(largest, len(body))
			return ""
		}
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			for i := range 200 {
				must(Step(ctx, job, fmt.Sprint(i), func() (string, error) { return strings.Repeat("x", 5000), nil }))
			}
			return "over", nil
		})
		equal(t, f.finish(), "over")
		equal(t, []any{writes, largest < 5200}, "[201 true]")
	})
}

func TestChatGetsEachMessageOnceAmidCrashes(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		for _, n := range sequences(500) {
			equal(t, must(f.Send(t.Context(), "chat", n, ID(fmt.Sprint(n)))), false)
		}
		equal(t, must(f.Send(t.Context(), "chat", 0, ID("7"))), true)
		writes := 0
		f.intercept = func(body string) string {
			writes++
			if writes%97 == 0 && strings.HasPrefix(body, "+JOURNAL") {
				return loop.AnswerLeaseLost
			}
			return ""
		}
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			for got := []int{}; ; {
				n, ok, err := Receive[int](ctx, job, fmt.Sprint(len(got)), "chat", time.Hour)
				if !ok {
					return got, err
				}
				got = append(got, n)
			}
		})
		equal(t, f.finish(), sequences(500))
		equal(t, len(f.info().Errors) > 5, true)
	})
}

func TestInvalidSignalCanBeCorrected(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			value, _, err := WaitFor[[]int](ctx, job, "ok", Forever)
			return value, errors.Join(err, Sleep(ctx, job, "nap", time.Hour))
		})
		for _, value := range []string{"yes", `"yes"`, "[1,\n\t2]\n"} {
			equal(t, f.call(t.Context(), "SIGNAL", apiRequest{Name: "ok", Value: []byte(value)}, nil), nil)
			f.advance(0)
		}
		equal(t, must(f.SendSignal(t.Context(), "ok", nil)), true)
		equal(t, f.RunNow(t.Context()), nil)
		f.advance(0)
		equal(t, []any{f.info().Result, f.log.logged("quarantined")}, "[[1 2] 2]")
	})
}

func TestOneFailureTaskSeesTheCharge(t *testing.T) {
	for end, state := range map[string]string{"asleep": "cancelled", "charging": "cancelled", "crashes": "dead"} {
		withFlow(t, func(t *testing.T, f *flow) {
			f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
				_, err := Step(ctx, job, "charge", func() (int, error) {
					if end == "charging" {
						return 17, f.Cancel(ctx)
					}
					return 17, nil
				})
				err = errors.Join(err, Sleep(ctx, job, "nap", time.Hour))
				if err == nil {
					panic("crash")
				}
				return nil, err
			})
			f.handlers = append(f.handlers, undoTask.Handle(func(_ context.Context, job *Job, n int) (any, error) {
				return f.note(fmt.Sprintf("%s %d %s", job.Failure.State, n, job.Failure.Steps)), nil
			}))
			if f.advance(0); end == "asleep" {
				equal(t, f.Cancel(t.Context()), nil)
			}
			f.finish()
			equal(t, f.effects, "["+state+" 1 map[charge:17]]")
		})
	}
}

func TestDeployRepeatsNoStep(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		time.AfterFunc(time.Second, func() { f.log.set(func() { f.draining = true }) })
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			f.note("run")
			f.log.set(func() { f.draining = false })
			return job.Attempt, inGroup(ctx,
				func(ctx context.Context) error { return f.slowStep(ctx, job, "a", 4*time.Second) },
				func(ctx context.Context) error {
					<-time.After(2 * time.Second)
					return f.step(ctx, job, "b", nil)
				})
		})
		equal(t, f.finish(), 1)
		equal(t, f.effects, "[run a run b]")
	})
}

func TestRestartSendsNoOldReceipts(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		must(f.Send(t.Context(), "chat", "unread"))
		equal(t, f.Signal(t.Context(), "skip", nil), nil)
		receipts := false
		f.deploy(func(ctx context.Context, job *Job, month int) (any, error) {
			_, _, err := WaitFor[any](ctx, job, "skip", time.Hour)
			if err == nil && receipts {
				err = f.step(ctx, job, fmt.Sprint("receipt-", month), nil)
			}
			if err != nil || month == 12 {
				return month, err
			}
			return nil, flowTask.Restart(ctx, job, month+1)
		})
		f.advance(10*time.Hour + time.Minute)
		receipts = true
		equal(t, f.finish(), 12)
		equal(t, []any{f.effects, f.info().Unread}, "[[receipt-12] map[chat:1]]")
	})
}

func TestFullQuotaKeepsTheValue(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		writes := 0
		f.intercept = func(string) string {
			writes++
			if writes < 4 {
				return "-ERR quota: raise it"
			}
			return ""
		}
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) { return nil, f.step(ctx, job, "a", nil) })
		f.advance(0)
		equal(t, []any{f.info().State, f.effects, f.log.logged("raise it")}, "[done [a] 1]")
	})
}

func TestMisuseKillsAWorkflowWithoutCompensation(t *testing.T) {
	second := func(_ any, err error) error { return err }
	value := func(v any) func() (any, error) { return func() (any, error) { return v, nil } }
	for part, misuse := range map[string]func(context.Context, *Job) error{
		"used twice": func(ctx context.Context, job *Job) error {
			return errors.Join(Sleep(ctx, job, "a", 0), Sleep(ctx, job, "a", 0))
		},
		"use WaitForAny": func(ctx context.Context, job *Job) error {
			_, _, first := WaitFor[any](ctx, job, "a", 0)
			_, _, again := WaitFor[any](ctx, job, "a", 0)
			return errors.Join(first, again)
		},
		"too large": func(ctx context.Context, job *Job) error {
			return second(Step(ctx, job, "a", value(make([]byte, testMaxValue))))
		},
		"not JSON":   func(ctx context.Context, job *Job) error { return second(Step(ctx, job, "a", value(second))) },
		"no options": func(ctx context.Context, job *Job) error { return second(StepWith(ctx, job, "a", value(1), Key("k"))) },
		"366 days":   func(ctx context.Context, job *Job) error { return Sleep(ctx, job, "a", Forever) },
		"restart as": func(ctx context.Context, job *Job) error { return numberTask.Restart(ctx, job, 1) },
		"parent's key": func(ctx context.Context, job *Job) error {
			return second(MapWith(ctx, job, "a", numberTask, []int{1}, Key("k")))
		},
		"parent's queue": func(ctx context.Context, job *Job) error {
			return second(Map(ctx, job, "a", NewTask[int, int]("OTHER", "n"), []int{1}))
		},
		"inside the function": func(ctx context.Context, job *Job) error {
			return second(Step(ctx, job, "a", func() (any, error) { return nil, Sleep(ctx, job, "b", 0) }))
		},
	} {
		withFlow(t, func(t *testing.T, f *flow) {
			f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
				wantError(t, misuse(ctx, job), ErrSuspended, part)
				wantError(t, f.step(ctx, job, "refund", nil), ErrSuspended, part)
				return "ignored", nil
			})
			f.wantDeath(part)
			equal(t, []any{f.effects, f.info().Attempts}, "[[] 1]")
		}, Key("k"))
	}
}

func TestInvalidFailureTasks(t *testing.T) {
	c := NewTestClient()
	for part, undo := range map[string]*Task[int, any]{"of queue Q": NewTask[int, any]("R", "undo"), "no options": flowTask} {
		_, err := NewTask[int, any]("Q", "a", OnFailure(undo)).Enqueue(t.Context(), c.Client, 1)
		wantError(t, err, ErrInvalid, part)
	}
	_, err := numberTask.Enqueue(t.Context(), c.Client, 1, OnFailure(undoTask))
	wantError(t, err, ErrInvalid, "not of a single job")
}

func TestHandlerOfAFailureJobOrAJournal(t *testing.T) {
	handlers := must(indexHandlers([]Handler{flowTask.Handle(nil), undoTask.Handle(nil), numberTask.Handle(nil)}))["Q"]
	failureOf := func(task string) string {
		return hdrFailure + ": " + base64.StdEncoding.EncodeToString([]byte(`{"task":"`+task+`"}`))
	}
	for _, c := range []struct{ task, header, want string }{
		{"undo", failureOf("flow"), "undo"},
		{"flow", failureOf("flow"), "undo"},
		{"number", failureOf("number"), ""},
		{"flow", hdrJournal + ": 1", "flow"},
		{"number", hdrJournal + ": 1", ""},
	} {
		equal(t, (&Job{Task: c.task, headers: c.header}).findHandler(handlers), handlers[c.want])
	}
	declared := map[string]failureTask{"flow": {Task: "undo"}, "number": {Task: "undo"}, "other": {Task: "undo"}}
	equal(t, toJSON(changedFailureTasks(handlers, declared)), `{"number":null}`)
}
