package clients

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// commandsOf returns the shell blocks of a page, from one heading to the next, or all if the heading is empty.
func commandsOf(t *testing.T, path, heading string) string {
	t.Helper()
	data, err := os.ReadFile("../../" + path)
	check(t, err)
	page := string(data)
	if heading != "" {
		_, page, _ = strings.Cut(page, "\n## "+heading+"\n")
		page, _, _ = strings.Cut(page, "\n## ")
	}
	var script strings.Builder
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(page, -1) {
		script.WriteString(block[1])
	}
	return script.String()
}

func checkOrder(t *testing.T, out string, wants ...string) {
	t.Helper()
	rest := out
	for _, want := range wants {
		var found bool
		_, rest, found = strings.Cut(rest, want)
		if !found {
			t.Fatalf("the output lacks %q, or has it out of order:\n%s", want, out)
		}
	}
}

// runGuide runs the commands of a page from top to bottom in a new directory, and returns their output.
func (c cluster) runGuide(t *testing.T, path string, env ...string) string {
	t.Helper()
	return c.runScript(t, commandsOf(t, path, ""), env...)
}

// runScript runs commands in a new directory, and returns their output.
func (c cluster) runScript(t *testing.T, script string, env ...string) string {
	t.Helper()
	cmd := c.command(t, "bash", "-ec", "PATH=$PATH${MORE_PATH:+:$MORE_PATH}\n"+script)
	cmd.Dir, cmd.Env = t.TempDir(), append(cmd.Env, env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // an interactive shell must not find the terminal
	out, err := cmd.CombinedOutput()
	if err != nil {
		if cmd.Process != nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // its workers, if any are left
		}
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

func TestJobGuide(t *testing.T) {
	onOneAndThreeNodes(t, func(t *testing.T, c cluster) {
		checkOrder(t, c.runGuide(t, "docs/guide/jobs.md"),
			"Job 1 is stored", "ready", "welcome-ada", "delayed", "tips-bob", "Job 2 is cancelled",
			"Nothing was stored, because job 1", "Job 8 is stored",
			"waits for v17", "ran video.notify v17", "0 pending, 2 done, 0 failed",
			"waits for the members of r9", "Job 1 is done", "paid 120 EUR")
		checkOrder(t, c.runGuide(t, "docs/guide/dead-letters.md"), "it is dead", "unknown column", "Moved 1 dead letter")
		checkOrder(t, c.runGuide(t, "docs/guide/schedules.md"),
			"Schedule digest of EMAILS is stored", "has enqueued job 10", "0 8 * * *")
		checkOrder(t, c.runScript(t, commandsOf(t, "docs/operations/queues.md", "Services")), "notifier")
		checkOrder(t, c.holdfast(t, "job", "ls", "EMAILS", "--next"), "4  ", "1  ")
		checkOrder(t, c.holdfast(t, "job", "ls", "EMAILS", "--key", "order-17"), "ready", "key held by job 5")
		checkOrder(t, c.holdfast(t, "job", "info", "EMAILS", "7"), "cancelled", "replaced")
		checkOrder(t, c.holdfast(t, "job", "ls", "REPORTS"), "reports.acme.monthly")
	})
}

func TestWorkerGuide(t *testing.T) {
	t.Parallel()
	checkOrder(t, startCluster(t, 1).runGuide(t, "docs/guide/workers.md"), "HELLO", "shipped as T1")
}

func TestPartitioningGuide(t *testing.T) {
	t.Parallel()
	const guide = "docs/operations/partitioning.md"
	dir := t.TempDir()
	config := filepath.Join(dir, "nats.conf")
	check(t, os.WriteFile(config, []byte(onlyBlock(t, guide, "hcl")), 0o600))
	serve, commands, _ := strings.Cut(commandsOf(t, guide, ""), "\n")
	flags := strings.Fields(strings.Replace(serve, "nats.conf", config, 1))[2:]
	checkOrder(t, startClusterIn(t, dir, 1, flags...).runScript(t, commands, "NATS_TIMEOUT=1m"), `{"stream":"PART`, `"seq":1}`)
}

func TestPlainNATSGuide(t *testing.T) {
	t.Parallel()
	const guide = "docs/guide/plain-nats.md"
	c := startCluster(t, 1)
	path := "PATH=" + c.bin + ":" + filepath.Dir(os.Getenv("PYTHON")) + ":" + os.Getenv("PATH")
	checkOrder(t, c.runGuide(t, guide, path, "NATS_TIMEOUT=1m"),
		"\nada\n", `{"stream":"EVENTS","seq":2}`, `{"stream":"EVENTS","seq":3}`, `{"stream":"EVENTS","seq":0}`,
		`{"stream":"ORDERS","seq":1}`, "shipping lamp", "confirmed", `"state":"done"`, "InNoaXBwZWQi", "Messages: 2")

	page, err := os.ReadFile("../../" + guide)
	check(t, err)
	embedded, err := os.ReadFile("../embedded_test.go")
	check(t, err)
	checkOrder(t, string(page), "```go\n"+string(embedded)+"```")
}
