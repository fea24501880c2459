package holdfast

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

type flowHandler = func(context.Context, *Job, int) (any, error)

// deployWith is deploy for a workflow with options. Its failure task notes what it gets.
func (f *flow) deployWith(run flowHandler, options ...Option) {
	f.deploy(run)
	f.handlers[0] = NewWorkflow[int, any]("Q", "flow", append(options, OnFailure(undoTask))...).Handle(run)
	f.handlers = append(f.handlers, undoTask.Handle(func(_ context.Context, job *Job, _ int) (any, error) {
		failure := job.Failure
		return f.note(fmt.Sprint("undo ", toJSON(failure.Steps), toJSON(failure.Children))), nil
	}))
}

// order charges, and waits for a signal.
func (f *flow) order(ctx context.Context, job *Job, _ int) (any, error) {
	if err := f.step(ctx, job, "charge", nil); err != nil {
		return nil, err
	}
	value, _, err := WaitFor[string](ctx, job, "go", Forever)
	return value, err
}

func TestBadDeployPutsJobsOffUntilItsRollback(t *testing.T) {
	for cause, bad := range map[string]func(*flow) Handler{
		"does not decode": func(*flow) Handler {
			return flowTask.Handle(func(ctx context.Context, job *Job, _ int) (any, error) {
				return Step(ctx, job, "charge", func() (int, error) { return 1, nil })
			})
		},
		"is now a any": func(*flow) Handler {
			return flowTask.Handle(func(ctx context.Context, job *Job, _ int) (any, error) {
				_, _, _ = WaitForAny[string](ctx, job, "go", Sources{Signals: []string{"go"}}, Forever)
				return "ignored the error", nil
			})
		},
		"used twice": func(f *flow) Handler {
			return flowTask.Handle(func(ctx context.Context, job *Job, _ int) (any, error) {
				return nil, errors.Join(f.step(ctx, job, "charge", nil), f.step(ctx, job, "charge", nil))
			})
		},
		"arguments are invalid": func(*flow) Handler { return NewWorkflow[string, any]("Q", "flow").Handle(nil) },
	} {
		withFlow(t, func(t *testing.T, f *flow) {
			f.deployWith(f.order)
			f.advance(time.Second)
			equal(t, f.Signal(t.Context(), "go", "T1"), nil)
			f.handlers[0] = bad(f)
			f.advance(time.Hour)
			equal(t, fmt.Sprint(f.info().State, " ", f.info().HeldBy, " ", f.info().Attempts), "delayed unreadable 0")
			equal(t, f.log.logged(cause), 1)
			f.deployWith(f.order)
			equal(t, f.finish(), "T1")
			equal(t, f.effects, []string{"charge"})
		})
	}
}

func TestNewJobWithBadArgumentsDies(t *testing.T) {
	withFlow(t, func(_ *testing.T, f *flow) {
		f.handlers = []Handler{NewWorkflow[string, any]("Q", "flow").Handle(nil)}
		f.wantDeath("arguments are invalid")
	})
}

func TestJobKeepsItsVersionUntilItRestarts(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		run := func(ctx context.Context, job *Job, round int) (any, error) {
			if err := f.step(ctx, job, fmt.Sprint("version ", job.Version), nil); err != nil {
				return nil, err
			} else if err := Sleep(ctx, job, "nap", time.Hour); err != nil || round == 2 {
				return job.Version, err
			}
			return nil, flowTask.Restart(ctx, job, round+1)
		}
		f.deployWith(run, Version(1))
		f.advance(time.Second)
		f.deployWith(run)
		f.advance(2 * time.Hour)
		equal(t, f.info().HeldBy, "version")
		f.deployWith(run, Version(2))
		equal(t, f.finish(), 2)
		equal(t, f.effects, []string{"version 1", "version 2"})
	})
}

func TestRenamedStepWarns(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.deploy(f.order)
		f.advance(time.Second)
		equal(t, f.Signal(t.Context(), "go", "T1"), nil)
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			return nil, errors.Join(f.step(ctx, job, "pay", nil), f.step(ctx, job, "ship", nil))
		})
		equal(t, f.finish(), nil)
		equal(t, f.log.logged("was passed over"), 1)
	})
}

func TestRunNowLetsAWaitGainASignal(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		signals := []string{"approve"}
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			event, _, err := WaitForAny[any](ctx, job, "decision", Sources{Signals: signals}, Forever)
			return event.Name, err
		})
		f.advance(time.Second)
		signals = append(signals, "reject")
		equal(t, errors.Join(f.Signal(t.Context(), "reject", nil), f.RunNow(t.Context())), nil)
		equal(t, f.finish(), "reject")
	})
}

func TestFailureTaskSeesTheChildrenOfAParentThatDies(t *testing.T) {
	for rule, want := range map[string]string{"cancel": stateCancelled, "keep": stateDone, "": stateCancelled} {
		withFlow(t, func(t *testing.T, f *flow) {
			var options []Option
			if rule != "" {
				options = append(options, Children(rule))
			}
			f.deployWith(func(ctx context.Context, job *Job, _ int) (any, error) {
				if _, err := Map(ctx, job, "flights", numberTask, []int{1, 2}); err != nil {
					return nil, err
				} else if _, err := MapSettled(ctx, job, "hotels", numberTask, []int{-1, 3}); err != nil {
					return nil, err
				}
				return nil, inGroup(ctx, func(ctx context.Context) error {
					_, err := MapWith(ctx, job, "cars", numberTask, []int{4}, Delay(time.Hour))
					return err
				}, func(ctx context.Context) error {
					if err := Sleep(ctx, job, "nap", time.Minute); err != nil {
						return err
					}
					return f.step(ctx, job, "pay", errBroken)
				})
			}, options...)
			f.wantDeath("broken")
			equal(t, f.effects, []string{"pay", `undo {"flights":[2,4]}{"cars":{},"hotels":{"1":6}}`})
			equal(t, allJobs(f.TestClient, numberTask)[4].State, want)
		})
	}
}

func TestAJobThatBeganWithoutTheRuleCancelsItsChildrenOnlyWithTheOption(t *testing.T) {
	for want, options := range map[string][]Option{"delayed": nil, stateCancelled: {Children("cancel")}} {
		withFlow(t, func(t *testing.T, f *flow) {
			handler := func(ctx context.Context, job *Job, _ int) (any, error) {
				if err := Sleep(ctx, job, "rest", time.Minute); err != nil {
					return nil, err
				}
				return MapWith(ctx, job, "cars", numberTask, []int{4}, Delay(time.Hour))
			}
			f.deployWith(handler, Children("keep"))
			f.advance(time.Second)
			f.deployWith(handler, options...)
			f.advance(2 * time.Minute)
			f.memory.cancelOne(f.memory.jobs[0], "")
			equal(t, must(numberTask.BySeq(f.Client, 2).Info(t.Context())).State, want)
		})
	}
}

func TestChildrenInSequenceNeedOneRequestEach(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			sum := 0
			for i := range 3 {
				results, err := Map(ctx, job, fmt.Sprint("child-", i), numberTask, []int{i + 1})
				if err != nil {
					return nil, err
				}
				sum += results[0]
				f.memory.jobs[i+1].Result = []byte("not read again")
			}
			return sum, nil
		})
		equal(t, f.finish(), 12)
	})
}

// The types of this package count as plain errors, so this one has no name.
type declinedError = struct {
	error

	Code   int
	APIKey string `json:"api_key"`
}

func TestErrorFieldsReachParentAndCaller(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			_, err := Map(ctx, job, "cards", numberTask, []int{1})
			if failed := new(StepFailedError); errors.As(err, &failed) {
				fields := must(decode[struct{ Code, Seq int }](failed.Fields))
				f.note(fmt.Sprint(fields))
			}
			return nil, err
		})
		f.handlers[1] = numberTask.Handle(func(context.Context, *Job, int) (int, error) {
			return 0, Permanent(declinedError{errHiccup, 51, "secret"})
		})
		failure, _ := f.finish().(*JobError)
		equal(t, string(failure.Fields()), `{"Code":51}`)
		equal(t, f.effects, []string{"{51 2}"})
	})
}

func TestUnreadMessages(t *testing.T) {
	for name, c := range map[string]struct {
		options       []Option
		reads         bool
		effects, logs string
	}{
		"default":    {nil, true, "[]", "unread messages (chat: 1)"},
		"restart":    {[]Option{OnUnread("restart")}, true, "[late]", ""},
		"never read": {[]Option{OnUnread("restart")}, false, "[]", ""},
	} {
		withFlow(t, func(t *testing.T, f *flow) {
			sent := false
			f.deployWith(func(ctx context.Context, job *Job, _ int) (any, error) {
				if !sent {
					sent = true
					return f.Send(ctx, "chat", "late")
				} else if !c.reads {
					return nil, nil
				}
				text, _, err := Receive[string](ctx, job, "question", "chat", time.Hour)
				return f.note(text), err
			}, c.options...)
			_, failed := f.finish().(error)
			equal(t, fmt.Sprint(name, failed, f.effects), fmt.Sprint(name, !c.reads, " ", c.effects))
			equal(t, c.logs == "" || f.log.logged(c.logs) == 1, true)
		})
	}
}

func TestTimeoutOutsideDurableCallsIsNamed(t *testing.T) {
	withFlow(t, func(_ *testing.T, f *flow) {
		f.deploy(func(ctx context.Context, _ *Job, _ int) (any, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		f.wantDeath("outside any durable call")
	})
}

func TestWorkflowOptionsAreChecked(t *testing.T) {
	c := NewTestClient().Client
	for part, task := range map[string]*Task[int, any]{
		"an option of NewWorkflow": NewTask[int, any]("Q", "a", Version(1)),
		"from 0 to 1000000":        NewWorkflow[int, any]("Q", "a", Version(-1)),
		`"cancel" or "keep"`:       NewWorkflow[int, any]("Q", "a", Children("")),
		`must be "restart"`:        NewWorkflow[int, any]("Q", "a", OnUnread("drop")),
		`"finish" or "cancel"`:     NewWorkflow[int, any]("Q", "a", OnReplace("keep")),
	} {
		_, err := task.Enqueue(t.Context(), c, 1)
		wantError(t, err, ErrInvalid, part)
	}
}

func TestMessageThatIsTakenWhileTheHandlerReturnsIsUnreadAgain(t *testing.T) {
	withFlow(t, func(t *testing.T, f *flow) {
		must(f.Send(t.Context(), "chat", "one"))
		must(f.Send(t.Context(), "chat", "two"))
		taking := make(chan struct{})
		f.intercept = func(body string) string {
			if strings.Contains(body, `"take"`) {
				close(taking)
				synctest.Wait() // until the handler has returned
			}
			return ""
		}
		f.deploy(func(ctx context.Context, job *Job, _ int) (any, error) {
			go func() {
				if text, _, err := Receive[string](ctx, job, "question", "chat", time.Hour); err == nil {
					f.note(text)
				}
			}()
			<-taking
			return "ended", nil
		})
		equal(t, f.finish(), any("ended"))
		equal(t, len(f.effects), 0)
		equal(t, allJobs(f.TestClient, flowTask)[1].Unread, map[string]int{"chat": 2})
	})
}
