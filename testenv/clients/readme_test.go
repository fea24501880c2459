package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// readmeExample matches the name of a file, its content, and the commands that install the library and run it.
var readmeExample = regexp.MustCompile("(?s)`(hello\\.\\w+)`[^\n]*\n\n```\\w+\n(.*?)```\n\n```sh\n(.*?)```")

// Each program of the README runs by the README's commands, beside a copy of the libraries' sources.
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
		name, program, commands := example[1], example[2], example[3]
		if os.Getenv("SOAK") != "1" { // make packages has run these commands already
			commands = regexp.MustCompile(`.*npm pack.*`).ReplaceAllLiteralString(commands, `cp "$DIST"/*.tgz .`)
		}
		t.Run(name, func(t *testing.T) {
			cmd := exec.CommandContext(bounded(t), "bash", "-ec", commands)
			cmd.Dir = filepath.Join(dir, strings.ReplaceAll(name, ".", "-"))
			cmd.Env = append(os.Environ(), "NATS_URL="+c.url, "DIST="+filepath.Join(c.bin, "dist"),
				"npm_config_prefer_offline=true", "npm_config_audit=false")
			check(t, os.Mkdir(cmd.Dir, 0o700))
			check(t, os.WriteFile(filepath.Join(cmd.Dir, name), []byte(program), 0o600))
			if out, err := cmd.CombinedOutput(); err != nil || !strings.HasSuffix(string(out), "Hello, Ada\n") {
				t.Errorf("%s: %v\n%s", commands, err, out)
			}
		})
	}
}

func TestReadmeShell(t *testing.T) {
	t.Parallel()
	checkOrder(t, startCluster(t, 1).runUntil(t, commandsOf(t, "README.md", "From the shell"), "sending reminder"),
		"1 ready, 1 delayed", "sending welcome", ": done", "sending reminder", ": done")
}
