package testcluster

import (
	"fmt"
	"regexp"
	"testing"
)

// failing is a test that has failed.
type failing struct {
	*testing.T

	output *string
}

func (failing) Failed() bool      { return true }
func (f failing) Log(args ...any) { *f.output += fmt.Sprint(args...) }

func TestAFailingTestPrintsTheLeadersOfEachGroup(t *testing.T) {
	t.Parallel()
	var output string
	t.Cleanup(func() {
		if !regexp.MustCompile(`(?s)group 0\n.* n1: leading \(term .*group 1\n.* n1: leading \(term `).MatchString(output) {
			t.Errorf("the output is %q", output)
		}
	})
	Start(failing{t, &output}, 1, Options{})
}
