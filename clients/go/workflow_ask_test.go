package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
)

var payTask = NewWorkflow[int, string]("Q", "pay")

func listAsks(t *testing.T, c *TestClient, tenant ...Option) (asks []*OpenAsk) {
	t.Helper()
	for ask, err := range c.Asks(t.Context(), "Q", tenant...) {
		equal(t, err, nil)
		asks = append(asks, ask)
	}
	return asks
}

func TestEachApprovalPaysOnlyItsOwnInvoice(t *testing.T) {
	c, ctx := NewTestClient(), t.Context()
	var paid []int
	var mailed []*OpenAsk
	handler := payTask.Handle(func(ctx context.Context, job *Job, invoice int) (string, error) {
		approved, _, err := Ask[bool](ctx, job, "approve", invoice, time.Hour, func(ask *OpenAsk) error {
			mailed = append(mailed, ask)
			return nil
		})
		if err != nil {
			return "", err
		}
		if approved {
			paid = append(paid, invoice)
		}
		return "", payTask.Restart(ctx, job, invoice+1)
	})
	ref := must(payTask.Enqueue(ctx, c.Client, 1, Tenant("acme")))
	equal(t, c.Advance(ctx, time.Minute, handler), nil)
	listed := listAsks(t, c, Tenant("acme"))[0]
	equal(t, []any{listed.ID, listed.Name, string(listed.Question), listed.Task}, []any{mailed[0].ID, "approve", "1", "pay"})
	equal(t, listed.Deadline.Equal(mailed[0].Deadline), true)
	equal(t, len(listAsks(t, c, Tenant("globex"))), 0)
	equal(t, must(c.Answer(ctx, "Q", listed.ID, true, Tenant("globex"))), AnswerClosed)

	wantError(t, errOf(listed.Answer(ctx, nil)), ErrRejected, "takes a boolean, such as true, but the answer is null")
	for _, want := range []AnswerOutcome{AnswerStored, AnswerDuplicate, AnswerDuplicate} {
		equal(t, c.Advance(ctx, time.Minute, handler), nil)
		equal(t, must(mailed[0].Answer(ctx, true)), want)
	}
	equal(t, c.Advance(ctx, time.Hour, handler), nil)
	equal(t, must(mailed[1].Answer(ctx, true)), AnswerClosed)
	equal(t, errors.Is(ref.RunNow(ctx), ErrRejected), true)
	equal(t, errors.Is(ref.EndWait(ctx, "review"), ErrRejected), true)
	equal(t, ref.EndWait(ctx, mailed[2].Name), nil)
	equal(t, must(mailed[2].Answer(ctx, true)), AnswerClosed)
	equal(t, c.Advance(ctx, time.Minute, handler), nil)
	equal(t, ref.Cancel(ctx), nil)
	equal(t, must(mailed[3].Answer(ctx, true)), AnswerClosed)
	equal(t, []any{paid, len(mailed), len(listAsks(t, c))}, []any{[]int{1}, 4, 0})
}

func TestAsksAreAnsweredInsideNotify(t *testing.T) {
	c := NewTestClient()
	ref := must(payTask.Enqueue(t.Context(), c.Client, 200))
	equal(t, c.Drain(t.Context(), payTask.Handle(func(ctx context.Context, job *Job, count int) (string, error) {
		sum := 0
		for i := range count {
			answer, _, err := Ask[int](ctx, job, strconv.Itoa(i), nil, Forever, func(ask *OpenAsk) error {
				return errOf(ask.Answer(ctx, i))
			})
			if err != nil {
				return "", err
			}
			sum += answer
		}
		return strconv.Itoa(sum), nil
	})), nil)
	equal(t, must(ref.Result(t.Context())), "19900")
}

func TestNotifyCorrectsItsAnswerInTheSameRun(t *testing.T) {
	c, notices := NewTestClient(), 0
	ref := must(payTask.Enqueue(t.Context(), c.Client, 0))
	equal(t, c.Drain(t.Context(), payTask.Handle(func(ctx context.Context, job *Job, _ int) (string, error) {
		answer, _, err := Ask[int](ctx, job, "count", nil, time.Hour, func(ask *OpenAsk) error {
			notices++
			return errOf(ask.Answer(ctx, float64(notices)/3))
		})
		return strconv.Itoa(answer), err
	})), nil)
	equal(t, []any{must(ref.Result(t.Context())), notices}, []any{"1", 3})
}

func TestTheJournalLimitEndsANotifyThatKeepsAnsweringWrongly(t *testing.T) {
	defer log.SetOutput(log.Writer())
	log.SetOutput(io.Discard) // each answer is a warning
	c := NewTestClient()
	must(payTask.Enqueue(t.Context(), c.Client, 0))
	err := c.Drain(t.Context(), payTask.Handle(func(ctx context.Context, job *Job, _ int) (string, error) {
		_, _, err := Ask[int](ctx, job, "count", nil, Forever, func(ask *OpenAsk) error { return errOf(ask.Answer(ctx, 0.5)) })
		return "", err
	}))
	wantError(t, err, ErrRejected, "a journal")
}

func TestTheKindsThatATypeAccepts(t *testing.T) {
	for want, values := range map[string][]any{
		"boolean null": {new(bool)},
		"number":       {uint8(0), 0.5, time.Second},
		"object":       {struct{}{}},
		"array null":   {[]string{}, new([]int)},
		"":             {new(any), []byte{}, time.Time{}, json.RawMessage{}, json.Number("")},
	} {
		for _, value := range values {
			equal(t, strings.Join(acceptedKinds(reflect.TypeOf(value)), " "), want)
		}
	}
}

func TestAnAskClosesOnceNobodyWaitsForIt(t *testing.T) {
	for name, end := range map[string]func(cancel func()) error{
		"a lost race":     func(cancel func()) error { time.AfterFunc(0, cancel); return nil },
		"a failed notify": func(func()) error { return Permanent(errors.New("no such address")) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := NewTestClient()
				var id string
				handler := payTask.Handle(func(ctx context.Context, job *Job, _ int) (string, error) {
					racing, cancel := context.WithCancel(ctx)
					defer cancel()
					_, _, err := Ask[bool](racing, job, "approve", nil, Forever, func(ask *OpenAsk) error {
						id = ask.ID
						return end(cancel)
					})
					if errors.Is(err, ErrSuspended) {
						return "", err
					}
					return "", Sleep(ctx, job, "next", time.Hour)
				})
				must(payTask.Enqueue(t.Context(), c.Client, 0))
				equal(t, c.Advance(t.Context(), time.Minute, handler), nil)
				equal(t, must(c.Answer(t.Context(), "Q", id, true)), AnswerClosed)
			})
		})
	}
}

func TestAnAnswerOrTheTimeoutEndsTheRetriesOfNotify(t *testing.T) {
	for _, answers := range []bool{true, false} {
		c, ctx, tries := NewTestClient(), t.Context(), 0
		handler := payTask.Handle(func(ctx context.Context, job *Job, _ int) (string, error) {
			_, answered, err := Ask[bool](ctx, job, "approve", nil, time.Hour, func(*OpenAsk) error {
				tries++
				return errors.New("mail is down")
			})
			if err != nil {
				return "", err
			}
			return strconv.FormatBool(answered), Sleep(ctx, job, "rest", 168*time.Hour)
		})
		ref := must(payTask.Enqueue(ctx, c.Client, 0))
		equal(t, c.Advance(ctx, time.Hour-time.Second, handler), nil)
		before := tries
		if answers {
			equal(t, must(listAsks(t, c)[0].Answer(ctx, true)), AnswerStored)
		}
		equal(t, c.Advance(ctx, 169*time.Hour, handler), nil)
		equal(t, []any{must(ref.Info(ctx)).Result, tries}, []any{strconv.FormatBool(answers), before})
	}
}

func TestAnAnswerCountsAlthoughNotifyThenFails(t *testing.T) {
	for _, failure := range []error{errors.New("mail is down"), Permanent(errors.New("no such address"))} {
		c, notices := NewTestClient(), 0
		ref := must(payTask.Enqueue(t.Context(), c.Client, 0))
		equal(t, c.Drain(t.Context(), payTask.Handle(func(ctx context.Context, job *Job, _ int) (string, error) {
			answer, _, err := Ask[int](ctx, job, "count", nil, Forever, func(ask *OpenAsk) error {
				notices++
				must(ask.Answer(ctx, float64(notices)/2)) // the first answer is quarantined
				return failure
			})
			if err != nil {
				return "", err
			}
			return strconv.Itoa(answer), Sleep(ctx, job, "rest", time.Hour)
		})), nil)
		equal(t, []any{must(ref.Result(t.Context())), notices}, []any{"1", 2})
	}
}

func TestBadAsksKillTheirJob(t *testing.T) {
	for text, question := range map[string]any{"8 KiB": strings.Repeat("q", testMaxQuestion), "not JSON": t.Fail} {
		c := NewTestClient()
		must(payTask.Enqueue(t.Context(), c.Client, 0))
		err := c.Drain(t.Context(), payTask.Handle(func(ctx context.Context, job *Job, _ int) (string, error) {
			_, _, err := Ask[bool](ctx, job, "approve", question, time.Hour, nil)
			return "", err
		}))
		equal(t, errors.As(err, new(loop.PermanentError)) && strings.Contains(err.Error(), text), true)
		wantError(t, errOf(c.Answer(t.Context(), "Q", "approve", true)), ErrRejected, "ID of an ask")
		wantError(t, errOf(c.Answer(t.Context(), "Q", "1-a", true, Key("k"))), ErrInvalid, "Tenant")
	}
}

func TestTheLinkOfAnAskOutlastsItsDeadline(t *testing.T) {
	signer := must(NewLinkSigner("https://jobs.example.com", strings.Repeat("s", minLinkSecret)))
	ask := &OpenAsk{Queue: "Q", ID: "1-abc", Deadline: time.Now().Add(time.Hour)}
	link := must(url.Parse(must(ask.Link(signer, "yes", url.Values{"redirect": {"https://example.com/{outcome}"}}))))
	equal(t, []any{link.Path, link.Query().Get("value"), link.Query().Has("redirect")}, []any{"/v1/queues/Q/asks/1-abc", `"yes"`, true})
	equal(t, must(strconv.ParseInt(link.Query().Get("expires"), 10, 64)) > time.Now().Add(linkGrace).Unix(), true)
}

func TestATryOfAStepTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, tries := NewTestClient(), 0
		ref := must(payTask.Enqueue(t.Context(), c.Client, 0))
		equal(t, c.Drain(t.Context(), payTask.Handle(func(ctx context.Context, job *Job, _ int) (string, error) {
			return StepContext(ctx, job, "call", func(ctx context.Context) (string, error) {
				tries++
				<-ctx.Done()
				if tries == 1 {
					return "", ctx.Err()
				}
				return "late, but done", nil
			}, Timeout(time.Minute), MaxAttempts(2))
		})), nil)
		info := must(ref.Info(t.Context()))
		equal(t, []any{info.Result, strings.Contains(info.Errors[0], "timed out after 1m0s")}, []any{"late, but done", true})
	})
}

func TestACancelledStepKeepsItsOutput(t *testing.T) {
	c := NewTestClient()
	ref := must(payTask.Enqueue(t.Context(), c.Client, 0))
	_ = c.Drain(t.Context(), payTask.Handle(func(ctx context.Context, job *Job, _ int) (string, error) {
		return Step(ctx, job, "stream", func() (string, error) {
			equal(t, job.Emit("token", "Hello"), nil)
			return "", errors.Join(ref.Cancel(t.Context()), ctx.Err())
		})
	}))
	lines := c.memory.jobs[0].output.lines
	equal(t, []any{len(lines), string(lines[0].Value)}, []any{1, `"Hello"`})
}

func TestTheJournalCacheHasALimitAndAnExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache journalCache
		for seq := range uint64(5) {
			cache.put(journalKey{"Q", seq}, journalLines{count: 1, bytes: maxCachedBytes / 4})
		}
		equal(t, fmt.Sprint(cache.take(journalKey{"Q", 0}).count, cache.take(journalKey{"Q", 1}).count), "0 1")
		<-time.After(cacheTime)
		synctest.Wait()
		equal(t, []any{cache.take(journalKey{"Q", 2}).count, cache.bytes}, []any{0, 0})
	})
}

func errOf[T any](_ T, err error) error { return err }
