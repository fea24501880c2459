package upgrade

import (
	"os"
	"os/exec"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// writeCeleryResults lets the release's own Python library store results, and half of a chord. It needs Celery in the
// interpreter PYTHON. TestCelery in testenv/clients reads them with today's library.
func writeCeleryResults(t *testing.T, release string, js jetstream.JetStream) {
	builds.Lock()
	defer builds.Unlock()
	withSource(t, release, func(source string) {
		cmd := exec.CommandContext(bounded(t), python(), moduleRoot+"/testenv/clients/stored_results.py", "write")
		cmd.Env = append(os.Environ(), "NATS_URL="+js.Conn().ConnectedUrl(), "PYTHONPATH="+source+"/clients/python/src")
		run(t, cmd)
	})

	results, err := js.Stream(bounded(t), "celery-task-results")
	must(t, err)
	cfg := results.CachedInfo().Config
	cfg.Duplicates = century
	_, err = js.UpdateStream(bounded(t), cfg)
	must(t, err)
}
