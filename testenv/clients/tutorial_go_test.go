package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const (
	goTutorial = "docs/guide/go.md"
	goExample  = "../../docs/examples/go"
)

// runGo runs a script with the test's own Go settings and caches.
func runGo(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	cmd := exec.CommandContext(bounded(t), "bash", "-ec", script)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func TestGoTutorialQuotesItsExample(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob(goExample + "/*/*.go")
	check(t, err)
	var code strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		check(t, err)
		code.Write(text)
	}
	page := firstJob.ReplaceAllString(readPage(t, goTutorial), "")
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(page, -1)
	if len(blocks) == 0 {
		t.Fatal("the tutorial has no Go code")
	}
	for _, block := range blocks {
		if !strings.Contains(code.String(), block[1]) {
			t.Errorf("the example lacks this block of the tutorial:\n%s", block[1])
		}
	}
	if found := regexp.MustCompile(`Holdfast-|Nats-|\$JS|\b10\d\d\d\b`).FindString(code.String()); found != "" {
		t.Errorf("the example names a part of the protocol: %s", found)
	}
}

func TestGoTutorialInstallsOnlyNatsGo(t *testing.T) {
	t.Parallel()
	source, err := filepath.Abs("../..")
	check(t, err)
	dir := t.TempDir()
	check(t, os.Symlink(source, filepath.Join(dir, "holdfast")))
	out := runGo(t, dir, "mkdir shop; cd shop\n"+commandsOf(t, goTutorial, "Install")+"go mod graph")
	var required []string
	for line := range strings.Lines(out) {
		if module, ok := strings.CutPrefix(line, "github.com/holdfast-mq/holdfast/clients/go@v0.0.0 "); ok {
			required = append(required, strings.TrimSpace(module))
		}
	}
	checkOrder(t, strings.Join(required, " "), "github.com/nats-io/nats.go@", "go@1.27")
	for _, module := range required {
		if !strings.HasPrefix(module, "go@") && !strings.HasPrefix(module, "github.com/nats-io/nats.go@") && !regexp.MustCompile(
			`(?m)^github.com/nats-io/nats.go@\S+ `+regexp.QuoteMeta(module)+`$`).MatchString(out) {
			t.Errorf("the library requires %s, which nats.go does not", module)
		}
	}
}

func TestGoTutorialRuns(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	runGo(t, goExample, `go test ./...; go build -o "$OUT" ./...`, "OUT="+dir)
	c := startCluster(t, 1)
	runGoTutorial(t, dir, c, c)
	t.Run("production", func(t *testing.T) {
		server := startProduction(t, "APP")
		runGoTutorial(t, dir, server.as("scheduler"), server.as("operator"))
	})
}

func runGoTutorial(t *testing.T, dir string, c, operator cluster) {
	t.Helper()
	// The album does not depend on the email, so the program is stopped when it has printed both.
	out := c.run(t, "bash", "-ec", "cd "+dir+`
		./app > out 2>&1 &
		until grep -q Lisbon out && grep -q 'sent Welcome' out; do kill -0 $!; sleep 0.05; done
		kill $!; wait $!
		cat out; rm out`)
	out += operator.run(t, "sh", "-c", "holdfast job ls APP")
	checkOrder(t, out, "the mail server is busy", "sent Welcome to ada", "delayed")
	checkOrder(t, out, "Lisbon[320.jpg 1280.jpg] <nil>")

	out = c.run(t, "bash", "-ec", dir+"/workflows")
	checkOrder(t, out, "flight-1, hotel-Lisbon", "cancelling flight-2", "no hotel in Atlantis", "to the manager", "paying 120", "paid",
		"charging ada-1", "months: 1", "screening O1", "[parcel with book parcel with lamp]")
}
