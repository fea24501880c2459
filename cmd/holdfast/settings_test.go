package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
)

func writeSettings(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestEmptyVariablesDoNotOverrideTheFile(t *testing.T) {
	file := writeSettings(t, t.TempDir(), "holdfast.yaml", "nats-config: /auth.conf\njoin: [a]\n")
	for _, name := range []string{"NATS_CONFIG", "JOIN", "GROUPS", "DATA_DIR", "ADMIN_LISTEN"} {
		t.Setenv("HOLDFAST_"+name, "")
	}
	got, err := parsed(t, "--config", file)
	if err != nil || got.NATSConfig != "/auth.conf" || len(got.Join) != 1 || got.Groups != 1 || got.DataDir != "./data" {
		t.Errorf("%+v, %v", got, err)
	}
	if got.AdminListen != "" {
		t.Errorf("the admin listener is on %s; an empty variable turns it off", got.AdminListen)
	}
}

func TestAKeyWithoutAValueIsRejected(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"data-dir:", "data-dir: ~", "node-id: null", "join:", `join: ""`, "join:\n  - a\n  -", `join: [a, " "]`,
		"peers: {n1: }", "cluster-secret-file: ''", "admin-listen:",
	} {
		key, _, _ := strings.Cut(text, ":")
		_, err := parsed(t, "--config", writeSettings(t, t.TempDir(), "holdfast.yaml", text))
		if err == nil || !strings.Contains(err.Error(), `line 1: "`+key+`" lacks a value`) {
			t.Errorf("%q: %v", text, err)
		}
	}
	got, err := parsed(t, "--config", writeSettings(t, t.TempDir(), "holdfast.yaml", "admin-listen: ''\njoin: []"))
	if err != nil || got.AdminListen != "" {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestPathsExpandUnlessTheyExistAsWritten(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "/home/u")
	t.Setenv("STATE_DIRECTORY", "/var/lib/q")
	if err := os.MkdirAll("~/old", 0o700); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"~/data": "/home/u/data", "$HOME/data": "/home/u/data", "${STATE_DIRECTORY}": "/var/lib/q",
		"~/old": "~/old", "a~/b$": "a~/b$",
	} {
		if got, err := parsed(t, "--data-dir="+path); err != nil || got.DataDir != want {
			t.Errorf("%s: %s, %v; want %s", path, got.DataDir, err, want)
		}
	}
	if _, err := parsed(t, "--data-dir=$NOT_SET_HERE/data"); err == nil || !strings.Contains(err.Error(), "not set") {
		t.Errorf("a variable that is not set: %v", err)
	}
}

func TestFilesAreFoundBesideTheConfigurationFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := writeSettings(t, dir, "holdfast.yaml", "nats-config: nats.conf\n")
	want := filepath.Join(dir, "nats.conf")
	if _, err := parsed(t, "--config", file); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("the error does not name %s: %v", want, err)
	}
	writeSettings(t, dir, "nats.conf", "")
	if got, err := parsed(t, "--config", file); err != nil || got.NATSConfig != want {
		t.Errorf("%s, %v; want %s", got.NATSConfig, err, want)
	}
}

func TestSizesTakeUnits(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int{"0": 0, "4096": 4096, "256MB": 256 << 20, "1GiB": 1 << 30, "1G": 1e9, "2k": 2000} {
		got, err := parsed(t, "--disk-min-free", text, "--disk-ballast", text)
		if err != nil || got.DiskMinFree != want || got.DiskBallast != want {
			t.Errorf("%s: %d and %d, %v; want %d", text, got.DiskMinFree, got.DiskBallast, err, want)
		}
	}
	for _, text := range []string{"much", "1.5G", "9999999999TB", "99999999999999999999K"} {
		if _, err := parsed(t, "--disk-min-free", text); err == nil || !strings.Contains(err.Error(), "--disk-min-free") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestMisspelledNamesGetASuggestion(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zap.WarnLevel)
	warnOfUnknownVariables(zap.New(core), []string{
		"HOLDFAST_MINACK=quorum", "HOLDFAST_GROUPS=1", "PATH=/bin", "HOLDFAST_PORT=x", "HOLDFAST_SERVICE_HOST=x",
		"HOLDFAST_PORT_4222_TCP=x", "HOLDFAST_ADMIN_PORT=x", "HOLDFAST_SERVICE_PORT_NATS=x",
	}, []string{"HOLDFAST_GROUPS", "HOLDFAST_MIN_ACK", "HOLDFAST_BIND"})
	if all := logs.All(); len(all) != 1 || all[0].ContextMap()["nearest"] != "HOLDFAST_MIN_ACK" {
		t.Errorf("warnings: %v", all)
	}
	_, err := parsed(t, "--config", writeSettings(t, t.TempDir(), "holdfast.yaml", "data_dir: x\n"))
	if err == nil || !strings.Contains(err.Error(), "did you mean data-dir?") {
		t.Errorf("a misspelled key: %v", err)
	}
}

func TestABadNATSConfigIsRejectedBeforeAnythingIsWritten(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"no_such_field: 1":        "no_such_field",
		"server_name: other":      `"server_name" is other`,
		"server_name: other_name": "--node-id other-name",
		"http: 127.0.0.1:8222":    `"http" is 127.0.0.1:8222`,
	} {
		dir := t.TempDir()
		data := filepath.Join(dir, "data")
		code, _, stderr := try(t, "serve", "--node-id", "n1", "--data-dir", data,
			"--nats-config", writeSettings(t, dir, "nats.conf", text))
		if code != shell.ExitUsage || !strings.Contains(stderr, "--nats-config") || !strings.Contains(stderr, want) || shell.Exists(data) {
			t.Errorf("%s: code %d, %q, data directory made: %v", text, code, stderr, shell.Exists(data))
		}
	}
}

func TestNodeIDDefaultsToTheStoredOneThenToServerName(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	common := []string{"--data-dir", filepath.Join(dir, "data"), "--disk-ballast", "0", "--admin-listen", ""}
	for _, flag := range []string{"listen", "raft-listen", "serf-listen", "route-listen"} {
		common = append(common, "--"+flag, "0")
	}
	configure := func(args ...string) node.Config {
		var c cli
		p, err := newParser(&c, &shell.Env{}, "host", func(int) {})
		if err == nil {
			_, err = p.Parse(append(append([]string{"serve"}, common...), args...))
		}
		if err != nil {
			t.Fatal(err)
		}
		return c.Serve.nodeConfig(zap.NewNop())
	}
	cfg := configure("--nats-config", writeSettings(t, dir, "nats.conf", "server_name: nats_1"))
	cfg.SegmentSize = 2 << 20
	n, err := node.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := configure().NodeID; got != "nats-1" {
		t.Errorf("without the file the node id is %q, want the stored one", got)
	}
	_, err = node.Start(t.Context(), configure("--node-id", "other"))
	if got := fmt.Sprint(err); !strings.Contains(got, "give --node-id nats-1") {
		t.Errorf("another node id: %s", got)
	}
}
