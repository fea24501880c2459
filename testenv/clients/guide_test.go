package clients

import (
	"bufio"
	"os"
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

func (c cluster) runInOrder(t *testing.T, script string, wants ...string) {
	t.Helper()
	checkOrder(t, c.run(t, "bash", "-ec", script), wants...)
}

// runUntil runs a script whose last command is a worker, and presses Ctrl-C at the line that contains last.
func (c cluster) runUntil(t *testing.T, script, last string) string {
	t.Helper()
	cmd := c.command(t, "bash", "-ec", script)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	pipe, err := cmd.StdoutPipe()
	check(t, err)
	cmd.Stderr = cmd.Stdout
	check(t, cmd.Start())
	var out strings.Builder
	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		if out.WriteString(lines.Text() + "\n"); strings.Contains(lines.Text(), last) {
			check(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGINT))
		}
	}
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out.String())
	}
	return out.String()
}

func checkOrder(t *testing.T, out string, wants ...string) {
	t.Helper()
	rest := out
	for _, want := range wants {
		var found bool
		if _, rest, found = strings.Cut(rest, want); !found {
			t.Fatalf("the output lacks %q, or has it out of order:\n%s", want, out)
		}
	}
}

// The commands of the job guide work from top to bottom: after the README's on one node, and alone on three.
func TestJobGuide(t *testing.T) {
	onOneAndThreeNodes(t, func(t *testing.T, c cluster) {
		if len(c.Nodes) == 1 {
			checkOrder(t, c.runUntil(t, commandsOf(t, "README.md", "A first queue"), "sending reminder"),
				"1 ready, 1 delayed", "sending welcome", ": done", "sending reminder", ": done")
		}
		// The CLI exits before its term is committed, and a script is faster than a reader.
		const term = "workers --term\n"
		const awaitLetter = "until holdfast queue dead EMAILS | grep -q 'no recipient'; do sleep 0.05; done\n"
		c.runInOrder(t, strings.Replace(commandsOf(t, "docs/guide/jobs.md", ""), term, term+awaitLetter, 1),
			"welcome, Ada", "Removed 1 job", "false -> true", "Removed 1 job",
			"no recipient", "Terminated message", "no recipient", "Moved 1 dead letter", "no recipient",
			"password reset", "newsletter", "Duplicate: true", "Messages: 2",
			"4 ready, 1 delayed, 1 blocked", "2 new comments",
			`"holdfast":{"blocked":1`,
			"1h -> 2d", "paused for 1h", "is delivering jobs", "Removed 1 job", "Deleted REPORTS and REPORTS_DEAD")
	})
}
