package clients

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestAgentsOfAReleaseFinish continues the agents that the Python library of 0.9.0 has suspended in its fixture. Neither a
// saved call of the model nor a finished tool may run again.
func TestAgentsOfAReleaseFinish(t *testing.T) {
	const want = `question {"tool": "refund", "args": {"order": 17}}
question {"tool": "refund", "args": {"order": 17}}
result Order 17 is refunded.
result Order 17 is refunded.
tools ['refund', 'refund']
request openai 2 with its history
request pydantic 2 with its history
`
	for name, script := range map[string]string{
		"directory": `mkdir "$1" && tar -xzf "$0.tar.gz" -C "$1"`,
		"backup":    `gzip -dc "$0.backup.gz" > "$1.backup" && "$2" restore "$1.backup" --data-dir "$1" --node-id n1`,
		"archive": `mkdir "$1.archive" && tar -xzf "$0.archive.tar.gz" -C "$1.archive" &&
			"$2" archive export "$1.archive" "$1.backup" && "$2" restore "$1.backup" --data-dir "$1" --node-id n1`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			succeed(t, exec.CommandContext(bounded(t), "sh", "-c", script,
				"../internal/upgrade/testdata/652d410a", filepath.Join(dir, "n1"), filepath.Join(binDir, "holdfast")))
			c := startClusterIn(t, dir, 1, "--groups", "2", "--copies", "3")
			cmd := c.command(t, cmp.Or(os.Getenv("PYTHON"), "python3"), "stored_agents.py", "finish")
			cmd.Env = append(cmd.Env, "PYTHONPATH=../../clients/python/src:../../clients/python/tests/adapters")
			cmd.Stderr = t.Output()
			got, err := cmd.Output()
			if check(t, err); string(got) != want {
				t.Errorf("got:\n%s\nwant:\n%s", got, want)
			}
		})
	}
}
