package clients

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"
)

func TestTenPythonAgentsWithSubAgentsShareADefaultWorker(t *testing.T) {
	runSupportDesk(t, "ten-agents")
}

func TestAnUndoRepeatsNoToolThatFinishedInItsThread(t *testing.T) {
	runSupportDesk(t, "undo", "--ack-wait=3s")
}

func TestACancelInterruptsTheStepOfAToolInAThread(t *testing.T) {
	runSupportDesk(t, "undo-step", "--ack-wait=3s")
}

func TestPythonAgentsAreKilledAfterEveryAppend(t *testing.T) {
	if os.Getenv("AGENT_KILLS") != "1" {
		t.Skip("each kill waits for a lease to expire; run make agent-kills")
	}
	runSupportDesk(t, "kills", "--ack-wait=1s")
}

// runSupportDesk runs a test with the agent of each framework. PYTHON has the frameworks, and the model is a mock.
func runSupportDesk(t *testing.T, test string, queueFlags ...string) {
	library, err := filepath.Abs("../../clients/python")
	check(t, err)
	program, err := filepath.Abs("testdata/python/support_desk_workers.py")
	check(t, err)
	path := filepath.Join(library, "src") + string(os.PathListSeparator) + filepath.Join(library, "tests", "adapters")
	for _, framework := range []string{"pydantic-ai", "openai-agents"} {
		t.Run(framework, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 1)
			c.holdfast(t, append([]string{"queue", "add", "DESK"}, queueFlags...)...)
			// With -P, the program's own directory is not searched, whose agents.py would hide the Agents SDK.
			cmd := c.command(t, cmp.Or(os.Getenv("PYTHON"), "python3"), "-P", program, framework, test)
			cmd.Env = append(cmd.Env, "PYTHONPATH="+path, "OPENAI_AGENTS_DISABLE_TRACING=1")
			out, err := cmd.CombinedOutput()
			t.Logf("%s", out)
			check(t, err)
		})
	}
}
