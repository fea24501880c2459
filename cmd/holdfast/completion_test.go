package main

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

func TestCompletionFollowsTheCommandLine(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"qu": "queue", "queue p": "peek pause purge", "cluster ok": "ok-to-stop", "completion ": "bash zsh fish",
		"queue rm EMAILS --k": "--keep-dead-letters", "queue rm --force --h": "--help",
		"job ":     "add info logs ls wait cancel run rerun finish signal send asks answer forget skip",
		"queue sc": "schedules", "job ls Q --co": "--count-by",
		"serve --bin":     "--bind",
		"serve --config ": "", "serve -c --": "", "serve --config = x --bin": "--bind", "queue info ": "",
	} {
		code, stdout, stderr := try(t, append([]string{completeCommand}, strings.Split(line, " ")...)...)
		var got []string
		for candidate := range strings.Lines(stdout) {
			got = append(got, strings.Fields(candidate)[0])
		}
		if code != shell.ExitOK || strings.Join(got, " ") != want {
			t.Errorf("%q: exit code %d, %q, want %q\n%s", line, code, got, want, stderr)
		}
	}
	if code, _, stderr := try(t, "completion", "csh"); code != shell.ExitUsage || !strings.Contains(stderr, "fish") {
		t.Errorf("an unknown shell: exit code %d, %s", code, stderr)
	}
}

func TestBashScriptPassesWordsAndDropsDescriptions(t *testing.T) {
	t.Parallel()
	_, script, _ := try(t, "completion", "bash")
	out, err := exec.CommandContext(t.Context(), "bash", "-ec", script+`
		holdfast() { printf '%s\tsome help\n' "$#" "$@"; }
		COMP_WORDS=(holdfast queue '$(id)' after); COMP_CWORD=2
		_holdfast; echo "${COMPREPLY[*]}"`).CombinedOutput()
	if want := "3 __complete queue $(id)\n"; err != nil || string(out) != want {
		t.Errorf("got %q, %v, want %q", out, err, want)
	}
}
