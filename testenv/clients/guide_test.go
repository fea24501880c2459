package clients

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// The commands of the job guide work when they are run from top to bottom.
func TestJobGuide(t *testing.T) {
	page, err := os.ReadFile("../../docs/jobs.md")
	check(t, err)
	var script strings.Builder
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(page, -1) {
		script.Write(block[1])
	}
	onOneAndThreeNodes(t, func(t *testing.T, c cluster) {
		out := c.run(t, "bash", "-ec", script.String())
		rest := out
		for _, want := range []string{
			"welcome, Ada", "Terminated message", "no recipient", "Moved 1 dead letter", "no recipient",
			"password reset", "newsletter", "Duplicate: true", "2 ready, 0 delayed, 1 blocked",
		} {
			var found bool
			if _, rest, found = strings.Cut(rest, want); !found {
				t.Fatalf("the output lacks %q, or has it out of order:\n%s", want, out)
			}
		}
	})
}
