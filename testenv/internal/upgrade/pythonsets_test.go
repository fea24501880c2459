package upgrade

import (
	"os"
	"os/exec"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// writeWithPython lets the release's own Python library store Celery's results with half of a chord, and suspend agents. The
// interpreter PYTHON needs the release's requirements. Tests in testenv/clients continue both with today's library.
func writeWithPython(t *testing.T, release string, level int, js jetstream.JetStream) {
	builds.Lock()
	defer builds.Unlock()
	withSource(t, release, func(source string) {
		write := func(program, stream string) {
			cmd := exec.CommandContext(t.Context(), python(), moduleRoot+"/testenv/clients/"+program, "write")
			cmd.Env = append(os.Environ(), "NATS_URL="+js.Conn().ConnectedUrl(),
				"PYTHONPATH="+source+"/clients/python/src:"+source+"/clients/python/tests/adapters")
			run(t, cmd)
			keepMessageIDs(t, js, stream)
		}
		write("stored_results.py", "celery-task-results")
		if level >= asksLevel {
			write("stored_agents.py", "AGENTS")
		}
	})
}

func keepMessageIDs(t *testing.T, js jetstream.JetStream, stream string) {
	s, err := js.Stream(bounded(t), stream)
	must(t, err)
	cfg := s.CachedInfo().Config
	cfg.Duplicates = century
	_, err = js.UpdateStream(bounded(t), cfg)
	must(t, err)
}
