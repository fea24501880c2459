package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// firstJob matches the name of a tutorial's first program, its language, its content, and the command that runs it.
var firstJob = regexp.MustCompile("(?s)`(hello\\.\\w+)`[^\n]*\n\n```(\\w+)\n(.*?)```\n\n```sh\n(.*?)```")

// The README's first job runs as printed, in a directory that has only the built command. The test's node stands in for
// `make run`, and `make test` is left to its own stage.
func TestReadmeFirstScreen(t *testing.T) {
	t.Parallel()
	commands, startsNode := strings.CutPrefix(commandsOf(t, "README.md", "Run it"), "make run\n")
	commands, runsTests := strings.CutSuffix(commands, "make test\n")
	if !startsNode || !runsTests {
		t.Fatalf("the README's first job is not between make run and make test:\n%s", commands)
	}
	inEachShell(t, func(t *testing.T, shellFormat string) {
		c := startCluster(t, 1)
		script := "ln -s \"$BIN\" bin\n" + fmt.Sprintf(shellFormat, commands)
		checkOrder(t, c.runScript(t, script, "BIN="+c.bin), "HELLO")
	})
}

// inEachShell runs a test for bash and for zsh, with a format that passes commands to that shell.
func inEachShell(t *testing.T, run func(t *testing.T, shellFormat string)) {
	t.Helper()
	t.Run("bash", func(t *testing.T) { run(t, "%s") })
	// Only an interactive zsh reads the commands as it reads pasted ones.
	t.Run("zsh", func(t *testing.T) {
		run(t, "PS1= PS2= zsh -f -i -e -s +m +Z +o bgnice <<'PASTE'\n{\n%s} </dev/null\nPASTE")
	})
}

// Each tutorial's first job runs by the tutorial's commands, beside a checkout that has the libraries' packages.
// `make first-job` tests those of the server. The middleware guide's program then takes the place of the first job.
func TestReadmeFirstJob(t *testing.T) {
	t.Parallel()
	const middleware = "docs/guide/middleware.md"
	dir, c := t.TempDir(), startCluster(t, 1)
	runGo(t, "../..", `mkdir "$CLONE"
		tar -c clients/go bin/dist/holdfast_mq-*.whl bin/dist/holdfast-mq-client-*.tgz | tar -xC "$CLONE"`,
		"CLONE="+filepath.Join(dir, "holdfast"))
	for _, tutorial := range []string{"typescript", "python", "go"} { // in turn, because they share a queue
		t.Run(tutorial, func(t *testing.T) {
			path := "docs/guide/" + tutorial + ".md"
			example := firstJob.FindStringSubmatch(readPage(t, path))
			if example == nil {
				t.Fatal("the tutorial has no first job")
			}
			name, language, program, command := example[1], example[2], example[3], example[4]
			install := commandsOf(t, path, "Install")
			if tutorial == "python" { // the README shows this one
				checkOrder(t, readPage(t, "README.md"), "`"+name+"`", "```python\n"+program+"```", "```sh\n"+install+command+"```")
			}

			project := filepath.Join(dir, tutorial)
			check(t, os.Mkdir(project, 0o700))
			script := install + `printf %s "$FIRST" >` + name + "\n" + command + `printf %s "$SECOND" >` + name + "\n" + command
			cmd := exec.CommandContext(bounded(t), "bash", "-ec", script)
			cmd.Dir = project
			cmd.Env = append(os.Environ(), "NATS_URL="+c.url, "FIRST="+program, "SECOND="+onlyBlock(t, middleware, language),
				"npm_config_prefer_offline=true", "npm_config_audit=false")
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%s: %v\n%s", script, err, out)
			}
			checkOrder(t, string(out), "Hello, Ada\n", onlyBlock(t, middleware, "text"))
		})
	}
}

func readPage(t *testing.T, path string) string {
	t.Helper()
	page, err := os.ReadFile("../../" + path)
	check(t, err)
	return string(page)
}

// onlyBlock returns a page's only block in a language.
func onlyBlock(t *testing.T, path, language string) string {
	t.Helper()
	blocks := regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(readPage(t, path), -1)
	if len(blocks) != 1 {
		t.Fatalf("%s has %d blocks of %s, want 1", path, len(blocks), language)
	}
	return blocks[0][1]
}

// The local cluster starts, takes the README's publish at each ack level, grows by a node, and survives the death of its
// leader.
func TestReadmeCluster(t *testing.T) {
	t.Parallel()
	inEachShell(t, runReadmeCluster)
}

func runReadmeCluster(t *testing.T, shellFormat string) {
	start, rest, found := strings.Cut(commandsOf(t, "docs/operations/local-cluster.md", ""), "start 4\n")
	if !found {
		t.Fatal("the page starts no fourth node")
	}
	script := start + commandsOf(t, "README.md", "Publish and consume") + "start 4\n" + rest

	// Each port of the page becomes an index into an array of free ports.
	prefixes := []string{"423", "623", "723", "733", "823"}
	script = regexp.MustCompile(`\b(`+strings.Join(prefixes, "|")+`)(\d|\$1)`).ReplaceAllString(script, "$${port[$0]}")
	var assignments strings.Builder
	ports := freeport.New(t)
	for _, prefix := range prefixes {
		for node := 1; node <= 4; node++ {
			port, err := ports.Reserve()
			check(t, err)
			fmt.Fprintf(&assignments, "port[%s%d]=%d\n", prefix, node, port)
		}
	}

	bin, err := filepath.Abs(binDir)
	check(t, err)
	script = fmt.Sprintf(shellFormat, assignments.String()+script)
	out := cluster{Cluster: &process.Cluster{}, bin: bin}.runScript(t, script, "NATS_TIMEOUT=20s")
	checkOrder(t, out, `{"stream":"EVENTS","seq":1}`, `{"stream":"EVENTS","seq":2}`, `{"stream":"EVENTS","seq":0}`, "\n120\n",
		"Stored in Stream: EVENTS", "EVENTS#1", "\n120\n")
}
