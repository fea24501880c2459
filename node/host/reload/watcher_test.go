package reload

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

func TestWatcherLoadsCompleteChangesOnceAndRetriesFailures(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "token")
	synctest.Test(t, func(t *testing.T) {
		loads := make(chan string, 100)
		w := NewWatcher(func() string { return Fingerprint("", path) }, func() error {
			text, err := os.ReadFile(path)
			if loads <- string(text); string(text) == "broken" {
				return errors.New("invalid")
			}
			return err
		})
		go w.Run(t.Context(), zap.NewNop())
		time.Sleep(pollEvery / 2) //nolint:forbidigo // virtual time
		for _, step := range []struct {
			text, want string
			polls      int
		}{
			{"ha", "", 1},
			{"half", "half", 2},
			{"half", "", 2 * retryPolls},
			{"broken", "broken broken", 2 + retryPolls},
			{"half", "half", 2},
		} {
			if err := os.WriteFile(path, []byte(step.text), 0o600); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Duration(step.polls) * pollEvery) //nolint:forbidigo // virtual time
			var got []string
			for len(loads) > 0 {
				got = append(got, <-loads)
			}
			if strings.Join(got, " ") != step.want || w.Failed() != (step.text == "broken") {
				t.Errorf("%+v: loaded %q, failed %t", step, got, w.Failed())
			}
		}
	})
}
