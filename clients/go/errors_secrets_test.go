package holdfast

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestSecretsAreMaskedByTheSharedRules(t *testing.T) {
	for _, table := range []string{"secrets.json", "secrets_in_text.json"} {
		for _, c := range must(decode[[]struct{ Text, Masked string }](must(os.ReadFile("../../testenv/cases/" + table)))) {
			equal(t, secretPatterns{}.mask(c.Text), c.Masked)
			equal(t, secretPatterns{}.mask(c.Masked), c.Masked)
		}
	}
	_, err := numberTask.Enqueue(t.Context(), NewTestClient(WithSecretPatterns(nil)).Client, 1)
	equal(t, errors.Is(err, ErrInvalid), true)
}

func TestTheValuesOfCredentialVariablesAreMasked(t *testing.T) {
	t.Setenv("BOT_TOKEN", "123:ab")
	t.Setenv("db_password", "123:abcd\n")
	t.Setenv("USE_AUTH", "false")
	t.Setenv("SHOP_REGION", "europe")
	equal(t, secretPatterns{}.mask("/bot123:ab/send -p123:abcd false europe"), "/bot***/send -p*** false europe")
}

func TestOnlyStoredCopiesOfAnErrorAreMasked(t *testing.T) {
	upstream := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer upstream.Close()
	_, cause := http.Get(fmt.Sprintf("http://user:hunter2@%s/sk_hunter2?api_key=hunter2&order=17", upstream.Listener.Addr())) //nolint:bodyclose // it fails
	c := NewTestClient(WithSecretPatterns(regexp.MustCompile(`sk_\w+`)), WithLogger(slog.New(slog.DiscardHandler)))
	ref := must(numberTask.Enqueue(t.Context(), c.Client, 1))
	err := c.Drain(t.Context(), numberTask.Handle(func(_ context.Context, job *Job, _ int) (int, error) {
		slog.New(job.LogHandler(nil)).Info("failed", "error", cause)
		return 0, Permanent(cause)
	}))
	equal(t, errors.Is(err, cause), true)
	stored := toJSON(must(ref.Info(t.Context())))
	for event, err := range ref.Follow(t.Context(), FollowOptions{}) {
		stored += string(must(event, err).Value)
	}
	equal(t, []int{strings.Count(stored, "hunter2"), strings.Count(stored, "order=17")}, []int{0, 2})
}
