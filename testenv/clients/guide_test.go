package clients

import (
	"os"
	"regexp"
	"strings"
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
	out := c.run(t, "bash", "-ec", script)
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
			c.runInOrder(t, commandsOf(t, "README.md", "A first queue"),
				"1 ready, 1 delayed", "welcome", "Acknowledged", "reminder", "Acknowledged")
		}
		c.runInOrder(t, commandsOf(t, "docs/jobs.md", ""),
			"welcome, Ada", "Removed 1 job", "false -> true", "Removed 1 job",
			"no recipient", "Terminated message", "no recipient", "Moved 1 dead letter", "no recipient",
			"password reset", "newsletter", "Duplicate: true", "2 ready, 0 delayed, 1 blocked", `"holdfast":{"blocked":1`,
			"1h -> 2d", "paused for 1h", "is delivering jobs", "Removed 1 job", "Deleted REPORTS and REPORTS_DEAD")
	})
}
