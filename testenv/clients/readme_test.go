package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// readmeExample matches the name of a file, its language, its content, and the commands that install the library and run it.
var readmeExample = regexp.MustCompile("(?s)`(hello\\.\\w+)`[^\n]*\n\n```(\\w+)\n(.*?)```\n\n```sh\n(.*?)```")

// Each program of the README runs by the README's commands, beside a copy of the libraries' sources.
// The middleware guide's program in the same language then takes its place, and runs by the last of these commands.
func TestReadmeFirstJob(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../README.md")
	check(t, err)
	examples := readmeExample.FindAllStringSubmatch(string(page), -1)
	if len(examples) != 3 {
		t.Fatalf("the README has %d programs, want one for each of three languages", len(examples))
	}
	dir, c := t.TempDir(), startCluster(t, 1)
	runGo(t, "../..", `mkdir "$CLONE"; tar -c --exclude node_modules --exclude '.*_cache' LICENSE clients | tar -xC "$CLONE"`,
		"CLONE="+filepath.Join(dir, "holdfast"))
	for _, example := range examples { // in turn, because they share a queue
		name, language, program, commands := example[1], example[2], example[3], example[4]
		if os.Getenv("SOAK") != "1" { // make packages has run these commands already
			commands = regexp.MustCompile(`.*npm pack.*`).ReplaceAllLiteralString(commands, `cp "$DIST"/*.tgz .`)
		}
		t.Run(name, func(t *testing.T) {
			project := filepath.Join(dir, strings.ReplaceAll(name, ".", "-"))
			check(t, os.Mkdir(project, 0o700))
			run := func(source, script, want string) {
				check(t, os.WriteFile(filepath.Join(project, name), []byte(source), 0o600))
				cmd := exec.CommandContext(bounded(t), "bash", "-ec", script)
				cmd.Dir = project
				cmd.Env = append(os.Environ(), "NATS_URL="+c.url, "DIST="+filepath.Join(c.bin, "dist"),
					"npm_config_prefer_offline=true", "npm_config_audit=false")
				if out, err := cmd.CombinedOutput(); err != nil || !strings.HasSuffix(string(out), want) {
					t.Fatalf("%s: %v; want %q at the end of:\n%s", script, err, want, out)
				}
			}
			run(program, commands, "Hello, Ada\n")
			steps := strings.Split(commands, "&&")
			run(middlewareBlock(t, language), steps[len(steps)-1], middlewareBlock(t, "text"))
		})
	}
}

// middlewareBlock returns the middleware guide's only block in a language.
func middlewareBlock(t *testing.T, language string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/guide/middleware.md")
	check(t, err)
	blocks := regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 1 {
		t.Fatalf("the middleware guide has %d blocks of %s, want 1", len(blocks), language)
	}
	return blocks[0][1]
}

func TestReadmeShell(t *testing.T) {
	t.Parallel()
	checkOrder(t, startCluster(t, 1).runUntil(t, commandsOf(t, "README.md", "From the shell"), "sending reminder"),
		"1 ready, 1 delayed", "sending welcome", ": done", "sending reminder", ": done")
}
