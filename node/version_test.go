package node

import (
	"os"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"
)

func TestVersionAgreesWithTheChangelog(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	newest := regexp.MustCompile(`(?m)^## (\S+)`).FindStringSubmatch(string(text))[1]
	next, unreleased := strings.CutSuffix(Version, "-dev")
	switch {
	case unreleased != (newest == "Unreleased"), !unreleased && newest != Version:
		t.Errorf("Version is %s, but the changelog begins with %s", Version, newest)
	case unreleased && regexp.MustCompile(`(?m)^## `+regexp.QuoteMeta(next)+`\s`).Match(text):
		t.Errorf("Version is %s, but %s has been released", Version, next)
	}
}

func TestVersionComesFromBuildInfo(t *testing.T) {
	t.Parallel()
	for module, want := range map[string]string{
		"v1.2.3":                                   "1.2.3",
		"v1.2.3-rc.1+dirty":                        "1.2.3-rc.1+dirty",
		"v0.0.0-20260102030405-0123456789ab":       Version + "+0123456789ab",
		"v1.2.4-0.20260102030405-0123456789ab":     Version + "+0123456789ab",
		"v0.0.0-20260102030405-0123456789ab+dirty": Version + "+0123456789ab.dirty",
		"v0.0.0":  Version,
		"(devel)": Version,
		"":        Version,
	} {
		own := debug.Module{Path: "github.com/holdfast-mq/holdfast", Version: module}
		if got := versionOf(&debug.BuildInfo{Main: own}); got != want {
			t.Errorf("module %q: version %q, want %q", module, got, want)
		}
		embedding := &debug.BuildInfo{Main: debug.Module{Path: "example.com/app", Version: "v9.0.0"}, Deps: []*debug.Module{&own}}
		if got := versionOf(embedding); got != want {
			t.Errorf("dependency %q: version %q, want %q", module, got, want)
		}
	}
}
