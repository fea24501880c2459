package poll

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// failure records that a test has failed.
type failure struct {
	testing.TB

	failed bool
}

func (f *failure) Fatalf(string, ...any) {
	f.failed = true
	runtime.Goexit()
}

func TestEachKindOfConditionEndsTheWaitOrFailsTheTest(t *testing.T) {
	t.Parallel()
	for name, wait := range map[string]func(tb testing.TB, ready context.Context){
		"bool": func(tb testing.TB, ready context.Context) { Until(tb, func() bool { return ready.Err() != nil }) },
		"string": func(tb testing.TB, ready context.Context) {
			Until(tb, func() string { return map[error]string{nil: "not ready"}[ready.Err()] })
		},
		"error": func(tb testing.TB, ready context.Context) {
			Until(tb, func() error { return map[error]error{nil: context.Canceled}[ready.Err()] })
		},
		"lost reply": func(tb testing.TB, ready context.Context) {
			Until(tb, func(ctx context.Context) error {
				if ready.Err() == nil {
					<-ctx.Done()
				}
				return ctx.Err()
			})
		},
	} {
		for _, after := range []time.Duration{time.Minute, time.Hour} {
			synctest.Test(t, func(t *testing.T) {
				ready, cancel := context.WithTimeout(t.Context(), after)
				defer cancel()
				tb, done := &failure{TB: t}, make(chan struct{})
				go func() { defer close(done); wait(tb, ready) }()
				if <-done; tb.failed != (after > defaultLimit) || tb.failed == (ready.Err() != nil) {
					t.Errorf("%s, true after %v: failed is %t", name, after, tb.failed)
				}
			})
		}
	}
}
