package upgrade

import (
	"cmp"
	"os"
	"os/exec"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
)

// writeCeleryResults lets the release's own Python library store results, and half of a chord. It needs Celery in the
// interpreter PYTHON. TestCelery in testenv/clients reads them with today's library.
func writeCeleryResults(t *testing.T, release string, js jetstream.JetStream) {
	buildMu.Lock()
	defer buildMu.Unlock()
	source, err := harness.Unpack(t.Context(), moduleRoot, release)
	must(t, err)
	defer func() { must(t, os.RemoveAll(source)) }()
	cmd := exec.CommandContext(bounded(t), cmp.Or(os.Getenv("PYTHON"), "python3"), moduleRoot+"/testenv/clients/stored_results.py", "write")
	cmd.Env = append(os.Environ(), "NATS_URL="+js.Conn().ConnectedUrl(), "PYTHONPATH="+source+"/clients/python/src")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}

	results, err := js.Stream(bounded(t), "celery-task-results")
	must(t, err)
	cfg := results.CachedInfo().Config
	cfg.Duplicates = century
	_, err = js.UpdateStream(bounded(t), cfg)
	must(t, err)
}
