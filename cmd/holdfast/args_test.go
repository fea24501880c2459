package main

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
)

func TestConventionalWaysToAskForHelpAndVersion(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--version":    "holdfast " + node.Version,
		"help":         "Get started:",
		"help serve":   "--bind",
		"cluster":      "cluster members",
		"help cluster": "cluster members",
	} {
		code, stdout, stderr := try(t, strings.Fields(args)...)
		if code != shell.ExitOK || !strings.Contains(stdout, want) {
			t.Errorf("holdfast %s: code %d, stdout %q, stderr %q; want %q", args, code, stdout, stderr, want)
		}
	}
}

func TestVersionNamesModuleCommitAndServer(t *testing.T) {
	t.Parallel()
	got := describeBuild(&debug.BuildInfo{
		GoVersion: "go1.26.0",
		Main:      debug.Module{Path: "example.com/m", Version: "v1.2.3"},
		Deps:      []*debug.Module{{Path: "github.com/nats-io/nats-server/v2", Version: "v2.15.0"}},
		Settings:  []debug.BuildSetting{{Key: "vcs.revision", Value: "0123abcd"}, {Key: "vcs.modified", Value: "true"}},
	})
	for _, want := range []string{"example.com/m v1.2.3", "0123abcd", "(modified)", "nats-server  v2.15.0", "go1.26.0"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

func TestListenersGivenInAnyWayDoNotFollowBind(t *testing.T) {
	file := filepath.Join(t.TempDir(), "holdfast.yaml")
	if err := os.WriteFile(file, []byte("bind: 192.0.2.1\nraft-listen: 127.0.0.1:7222\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := parsed(t, "-c", file)
	if diff := cmp.Diff([]string{"raft-listen"}, got.ExplicitListeners); diff != "" || err != nil {
		t.Errorf("from the file: %v (-want +got):\n%s", err, diff)
	}
	t.Setenv("HOLDFAST_SERF_LISTEN", "127.0.0.1:7223")
	got, err = parsed(t, "--bind", "192.0.2.1", "--route-listen", "127.0.0.1:6222")
	if diff := cmp.Diff([]string{"serf-listen", "route-listen"}, got.ExplicitListeners); diff != "" || err != nil {
		t.Errorf("from a variable and a flag: %v (-want +got):\n%s", err, diff)
	}
}
