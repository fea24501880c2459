package testenv

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	shellBlock = regexp.MustCompile("(?s)```(?:sh|bash|zsh|shell)\n(.*?)```")
	// literalText matches here-documents, quoted strings and escaped characters.
	literalText = regexp.MustCompile(`(?s)<<-? ?'?(?:END|EOF)'?.*?\n *(?:END|EOF)\n|'[^']*'|"(?:[^"\\]|\\.)*"|\\.`)
	// pasteHazards work in a bash script, and not when they are pasted into zsh.
	pasteHazards = map[string]*regexp.Regexp{
		"a comment, which becomes arguments; move it into the text": regexp.MustCompile(`(^|\s)#.*`),
		"a pattern that matches no file; quote it":                  regexp.MustCompile(`\w\[[\w,]+\]|://\S*\?|\w\.\*(\s|\.)|\s--\S+=\S*[*?]`),
		"a word that expands to a command's path; quote it":         regexp.MustCompile(`\s=\S+`),
		"a variable with a modifier; put its name in braces":        regexp.MustCompile(`\$\w+:[aAcehlPqQrstu]`),
		"an assignment to a variable of the shell; rename it":       regexp.MustCompile(`(?m)^\s*(path|status)=`),
		"a reference to the history; put it in single quotes":       regexp.MustCompile(`![\w!]`),
	}
)

func findPasteHazards(page string) (found []string) {
	for _, block := range shellBlock.FindAllStringSubmatch(page, -1) {
		unquoted := literalText.ReplaceAllString(block[1], "''")
		for hazard, pattern := range pasteHazards {
			for _, text := range pattern.FindAllString(unquoted, -1) {
				found = append(found, "in zsh, `"+strings.TrimSpace(text)+"` is "+hazard)
			}
		}
	}
	return found
}

// TestArchSnippets checks that the manual's commands can be pasted into zsh, the default shell of macOS.
func TestArchSnippets(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]int{
		"make run # it's a node": 1, "# first": 1, "pip install a[b]": 1, "curl http://h/?a": 1, "nats sub a.*": 1,
		"[ a == b ]": 1, "push $IMAGE:latest": 1, "path=/a": 1, "echo a!b": 1,
		`echo ' # a' "b[c]" d#e *.whl $!`: 0, "cat <<'END'\n# a\nEND": 0,
	} {
		if got := findPasteHazards("```sh\n" + command + "\n```"); len(got) != want {
			t.Errorf("%s: found %q, want %d", command, got, want)
		}
	}
	root := moduleRoot(t)
	for _, file := range sourceFiles(t, root) {
		if filepath.Ext(file) != ".md" {
			continue
		}
		page, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		for _, hazard := range findPasteHazards(string(page)) {
			t.Errorf("%s: %s", file, hazard)
		}
	}
}
