package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

func TestCLI(t *testing.T) {
	onOneAndThreeNodes(t, func(t *testing.T, c cluster) {
		for _, section := range []string{"queue", "features", "mirrors", "backups", "counters", "bench", "kv", "objects"} {
			t.Run(section, func(t *testing.T) { c.run(t, "./cli.sh", section) })
		}
	})
}

func TestNatsJS(t *testing.T) {
	onOneAndThreeNodes(t, func(t *testing.T, c cluster) { c.run(t, "node", "natsjs.mjs") })
}

// A directory of docs/examples with an output.txt holds a program that prints those lines, in any order. The others
// belong to the tutorials, which have their own tests.
func TestExamples(t *testing.T) {
	const examples = "../../docs/examples"
	entries, err := os.ReadDir(examples)
	check(t, err)
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool {
		_, err := os.Stat(filepath.Join(examples, e.Name(), "output.txt"))
		return err != nil
	})
	commands := map[string][]string{}
	for _, e := range entries {
		commands[e.Name()] = buildExample(t, filepath.Join(examples, e.Name()))
	}
	onOneAndThreeNodes(t, func(t *testing.T, c cluster) {
		for _, e := range entries {
			t.Run(e.Name(), func(t *testing.T) {
				want, err := os.ReadFile(filepath.Join(examples, e.Name(), "output.txt"))
				check(t, err)
				got := c.run(t, commands[e.Name()][0], commands[e.Name()][1:]...)
				if !slices.Equal(slices.Sorted(strings.Lines(got)), slices.Sorted(strings.Lines(string(want)))) {
					t.Errorf("the example printed:\n%s\nwant, in any order:\n%s", got, want)
				}
				if e.Name() == "plain-nats" {
					awaitEmpty(t, c, "PLAIN") // its output does not show whether the replies acknowledged the jobs
				}
			})
		}
	})
}

// buildExample returns the command that runs the Go program in dir.
func buildExample(t *testing.T, dir string) []string {
	t.Helper()
	program := filepath.Join(t.TempDir(), filepath.Base(dir))
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-C", dir, "-o", program).CombinedOutput(); err != nil {
		t.Fatalf("building %s: %v\n%s", dir, err, out)
	}
	return []string{program}
}

func awaitEmpty(t *testing.T, c cluster, name string) {
	t.Helper()
	js, ctx := connect(t, c.url), bounded(t)
	check(t, process.Until(ctx, func() error {
		s, err := js.Stream(ctx, name)
		if err == nil && s.CachedInfo().State.Msgs > 0 {
			err = fmt.Errorf("%s still holds %d messages", name, s.CachedInfo().State.Msgs)
		}
		return err
	}))
}
