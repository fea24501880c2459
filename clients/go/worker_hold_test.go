package holdfast

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"testing"
	"time"
)

func TestNilPointerErrorHasNoHold(t *testing.T) {
	t.Parallel()
	if hold, found := findHold((*os.PathError)(nil)); found {
		t.Errorf("found the hold %q", hold.Header)
	}
}

func TestHoldsEndAfterThreeDaysAndAsManyAsAttempts(t *testing.T) {
	for _, inStep := range []bool{false, true} {
		for _, tc := range []struct {
			delay, alive    time.Duration
			attempts, calls int
		}{{time.Hour, 71 * time.Hour, 2, 73}, {48 * time.Hour, 143 * time.Hour, 4, 4}} {
			c, calls := NewTestClient(WithLogger(slog.New(slog.DiscardHandler))), 0
			call := func() (any, error) {
				calls++
				return nil, HoldQueue(errors.New("HTTP 429"), tc.delay)
			}
			task := NewWorkflow[int, any]("Q", "sync", MaxAttempts(tc.attempts))
			handler := task.Handle(func(ctx context.Context, job *Job, _ int) (any, error) {
				if inStep {
					return Step(ctx, job, "call", call)
				}
				return call()
			})
			ref, _ := task.Enqueue(t.Context(), c.Client, 1)
			equal(t, c.Advance(t.Context(), tc.alive, handler), nil)
			equal(t, c.Advance(t.Context(), time.Hour, handler) != nil, true)
			info, _ := ref.Info(t.Context())
			equal(t, []any{info.State, calls}, fmt.Sprint([]any{stateDead, tc.calls}))
		}
	}
}

func TestTheWaitDoublesWithEachHoldUpToFiveMinutes(t *testing.T) {
	for _, inStep := range []bool{false, true} {
		c, calls := NewTestClient(WithLogger(slog.New(slog.DiscardHandler))), 0
		call := func() (any, error) {
			calls++
			return nil, HoldQueue(errors.New("HTTP 429"), time.Minute)
		}
		task := NewWorkflow[int, any]("Q", "sync")
		handler := task.Handle(func(ctx context.Context, job *Job, _ int) (any, error) {
			if inStep {
				return Step(ctx, job, "call", call)
			}
			return call()
		})
		must(task.Enqueue(t.Context(), c.Client, 1))
		// The waits are 1, 1 to 2, 2 to 4, 4 to 5, and 5 minutes.
		equal(t, c.Advance(t.Context(), 479*time.Second, handler), nil)
		equal(t, calls, 4)
		equal(t, c.Advance(t.Context(), 242*time.Second, handler), nil)
		equal(t, calls, 5)
	}
}

func TestStepsThatWereHeldTogetherReturnApart(t *testing.T) {
	waits := map[time.Duration]bool{}
	for range 100 {
		wait := heldWait(time.Second, 4)
		equal(t, wait >= 4*time.Second && wait <= 8*time.Second, true)
		waits[wait] = true
	}
	equal(t, len(waits) > 1, true)
}

func TestThreeDaysOfShortHoldsFitIntoAJournal(t *testing.T) {
	saved, now := newJournal(), int64(1)
	for saved.calls["call"].State != stepFailed {
		previous := saved.calls["call"]
		entry := &journalEntry{Kind: kindStep, Name: "call", State: stepFailed, Tries: 1}
		entry.planRetry(&previous, retryPolicy{Attempts: 30}, HoldQueue(errors.New("HTTP 429"), time.Second))
		saved.addEntry(entry, now)
		now = max(now, saved.calls["call"].Until)
	}
	equal(t, []any{saved.length < 1000, fromMillis(now).Truncate(time.Hour)}, "[true 72h0m0s]")
}

func TestADateThatHasJustPassedCausesNoBackoff(t *testing.T) {
	for ago, want := range map[time.Duration]time.Duration{time.Second: time.Second, 61 * time.Second: 0} {
		date := time.Now().Add(-ago).UTC().Format(http.TimeFormat)
		if got := ParseRetryAfter(date); got != want {
			t.Errorf("the delay for a date %v ago is %v, want %v", ago, got, want)
		}
	}
}
