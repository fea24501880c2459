package poll

import (
	"context"
	"errors"
	"testing"
	"time"
)

const (
	// defaultLimit allows for a heavily loaded machine. Only a failing test waits that long.
	defaultLimit = 90 * time.Second
	// attemptLimit is longer than a leader takes to reply that the outcome of a request is unknown.
	attemptLimit = 6 * time.Second
	maxPause     = 50 * time.Millisecond
)

// A Condition holds when it returns true, "" or nil. Any other text or error describes what is missing. A context bounds
// one attempt, so that a request whose reply was lost is sent again.
type Condition interface {
	func() bool | func() string | func() error | func(context.Context) error
}

// Until waits until a condition holds. It fails the test after 90 s, with the last result.
func Until[C Condition](tb testing.TB, condition C) {
	tb.Helper()
	Within(tb, defaultLimit, "a condition", condition)
}

// For is Until with a description for the failure.
func For[C Condition](tb testing.TB, what string, condition C) {
	tb.Helper()
	Within(tb, defaultLimit, what, condition)
}

// Within is For with another limit.
func Within[C Condition](tb testing.TB, limit time.Duration, what string, condition C) {
	tb.Helper()
	for began := time.Now(); ; {
		waited := time.Since(began) // before the attempt, so that the last one begins after the limit
		err := attempt(tb.Context(), condition)
		if err == nil {
			return
		}
		if waited > limit {
			tb.Fatalf("timed out after %v (%s): %v", limit, what, err)
		}
		<-time.After(min(time.Millisecond+waited/10, maxPause))
	}
}

func attempt(ctx context.Context, condition any) error {
	switch f := condition.(type) {
	case func() bool:
		if !f() {
			return errors.New("it is false")
		}
	case func() string:
		if missing := f(); missing != "" {
			return errors.New(missing)
		}
	case func() error:
		return f()
	case func(context.Context) error:
		ctx, cancel := context.WithTimeout(ctx, attemptLimit)
		defer cancel()
		return f(ctx)
	}
	return nil
}
