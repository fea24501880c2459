package main

import (
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/secret"
)

// ephemeral are flags that put every listener on a free loopback port.
var ephemeral = strings.Fields("--listen 0 --raft-listen 0 --serf-listen 0 --route-listen 0 --admin-listen 0")

// listFiles describes everything below dir, so that any write shows.
func listFiles(t *testing.T, dir string) []string {
	t.Helper()
	var files []string
	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			files = append(files, fmt.Sprint(path, info.Size(), info.ModTime()))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// wantRejected checks that a start and --check-config both exit with 2 and an error that contains each of want, and
// that neither changes dir.
func wantRejected(t *testing.T, dir string, args []string, want ...string) {
	t.Helper()
	before := listFiles(t, dir)
	for _, command := range [][]string{{"serve", "--check-config"}, {"serve"}} {
		code, _, stderr := try(t, slices.Concat(command, args)...)
		if code != shell.ExitUsage || slices.ContainsFunc(want, func(s string) bool { return !strings.Contains(stderr, s) }) {
			t.Fatalf("%s %s: code %d, %q; want %q", command, args, code, stderr, want)
		}
	}
	if diff := cmp.Diff(before, listFiles(t, dir)); diff != "" {
		t.Errorf("%s changed files (-before +after):\n%s", args, diff)
	}
}

func TestStartAndCheckRejectTheSameSettingsAndWriteNothing(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ flag, file, want string }{
		{"--nats-config", "", "no such file"},
		{"--nats-config", "no_auth_user: nobody", "no_auth_user"},
		{"--nats-config", "tls { cert_file: missing.pem, key_file: missing.key }", "missing.pem"},
		{"--nats-config", "port: 4999\nhttp_port: 4999", `"http_port" is :4999`},
		{"--nats-config", "websocket { port: 7222, no_tls: true }", "which --raft-listen uses too"},
		{"--nats-config", "cluster { listen: 0.0.0.0:6333 }", `"cluster.listen" in`},
		{"--nats-config", `listen: "a b:4222"`, "not an IP address or a host name"},
		{"--admin-token-file", "", "no such file"},
		{"--admin-token-file", "short", "holds 5 characters"},
		{"--admin-token-file", "the token\n0123456789abcdef\n", "holds 9 characters"},
		{"--cluster-secret-file", "short", "fewer than 32"},
		{"--data-dir", "a file", "is not a directory"},
		{"--config", "", "no such file"},
		{"--config", "listen: [::1]:4222", "quote a value"},
		{"--config", "data-dir: [a, b]", "give one value"},
		{"--config", "check-config: true", "unknown setting"},
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, "file")
		if tt.file != "" {
			writeSettings(t, dir, "file", tt.file)
		}
		wantRejected(t, dir, []string{"--node-id", "n1", "--data-dir", filepath.Join(dir, "data"), tt.flag, path},
			tt.flag, tt.want)
	}
}

func TestCheckConfigComparesTheSettingsWithTheDataDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	args := slices.Concat(ephemeral, []string{"--data-dir", dir, "--disk-ballast", "0"})
	cfg, err := parsed(t, args...)
	if err != nil {
		t.Fatal(err)
	}
	cfg.NodeID, cfg.Groups, cfg.SegmentSize, cfg.Logger = "n1", 2, 2<<20, zap.NewNop()
	n, err := node.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	for groups, want := range map[string]int{"1": shell.ExitUsage, "2": shell.ExitOK, "3": shell.ExitUsage} {
		code, _, stderr := try(t, slices.Concat([]string{"serve", "--check-config", "--groups", groups}, args)...)
		if code != want {
			t.Errorf("--groups %s beside the running node: code %d, %q; want %d", groups, code, stderr, want)
		}
	}
	if err := n.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantRejected(t, dir, append(slices.Clone(args), "--groups", "3"), "--groups", "give 2")
	wantRejected(t, dir, args, "--groups", "give 2")
	wantRejected(t, dir, append(slices.Clone(args), "--groups", "2", "--node-id", "n2"), "give --node-id n1")
}

func TestCheckConfigPrintsWarningsAndSettingsButNoSecret(t *testing.T) {
	var lc net.ListenConfig
	busy, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	dir, secret, token := t.TempDir(), secret.New(), secret.New()
	t.Setenv(secretVariable, secret)
	t.Setenv("HOLDFAST_MINACK", "quorum")
	args := []string{
		"serve", "--check-config", "--node-id", "n1", "--data-dir", filepath.Join(dir, "data"), "--bootstrap-expect", "2",
		"--allow-anonymous",
		"--admin-listen", busy.Addr().String(), "--admin-token-file", writeSettings(t, dir, "token", token),
		"--nats-config", writeSettings(t, dir, "nats.conf", "port: 4333\nlog_file: x\ncluster { listen: 127.0.0.1:6333 }"),
	}
	before := listFiles(t, dir)
	code, stdout, stderr := try(t, args...)
	if code != shell.ExitOK || strings.Contains(stdout+stderr, secret) || strings.Contains(stdout+stderr, token) {
		t.Fatalf("code %d, %q, %q", code, stdout, stderr)
	}
	for _, want := range []string{"HOLDFAST_MIN_ACK", `"voters_that_may_fail":0`, "log_file"} {
		if strings.Count(stderr, want) != 1 {
			t.Errorf("want one warning with %q in %s", want, stderr)
		}
	}
	for _, want := range []string{"\nlisten: 0.0.0.0:4333\n", "\nroute-listen: 127.0.0.1:6333\n", "\nmin-ack: none\n"} {
		if !strings.Contains(stdout, want) {
			t.Errorf("no %q in %s", want, stdout)
		}
	}
	if diff := cmp.Diff(before, listFiles(t, dir)); diff != "" {
		t.Errorf("files (-before +after):\n%s", diff)
	}
	_, again, stderr := try(t, "serve", "--check-config", "-c", writeSettings(t, dir, "effective.yaml", stdout))
	if diff := cmp.Diff(stdout, again); diff != "" {
		t.Errorf("the output as a configuration file: %s (-first +second):\n%s", stderr, diff)
	}
}

func TestCheckConfigWarnsOfAFileWithoutSettings(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		flag, text, warning string
		want                bool
	}{
		{"--config", "", "has no settings", true},
		{"--config", "---\n# bind: 10.0.0.1\n", "has no settings", true},
		{"--config", "groups: 2", "has no settings", false},
		{"--nats-config", "", "is empty", true},
	} {
		dir := t.TempDir()
		code, _, stderr := try(t, "serve", "--check-config", "--node-id", "n1", "--data-dir", filepath.Join(dir, "data"),
			c.flag, writeSettings(t, dir, "file", c.text))
		if code != shell.ExitOK || strings.Contains(stderr, c.warning) != c.want {
			t.Errorf("%+v: code %d, %q", c, code, stderr)
		}
	}
}

func TestOverriddenSettingsGetAWarning(t *testing.T) {
	dir, token := t.TempDir(), secret.New()
	for name, value := range map[string]string{
		"DATA_DIR": dir + "/ignored", "BOOTSTRAP_EXPECT": "5", "JOIN": "127.0.0.1:1", "ZONE": "a", "ADMIN_TOKEN": token,
		"MEMORY": "1024MiB", "MIN_ACK": " Quorum", "NODE_ID": "",
	} {
		t.Setenv("HOLDFAST_"+name, value)
	}
	code, stdout, stderr := try(t, "serve", "--check-config", "--data-dir", dir, "--bootstrap-expect=3", "--join=127.0.0.1:2",
		"--memory=1GiB", "--min-ack=quorum", "--node-id=n1", "--admin-token-file", writeSettings(t, dir, "token", token+"2"),
		"--config", writeSettings(t, dir, "file", "zone: b\nnode-id: n2\nbootstrap-expect: 3\ngroups: 2"))
	if code != shell.ExitOK || !strings.Contains(stdout, "data-dir: "+dir+"\n") || strings.Contains(stderr, token) {
		t.Fatalf("code %d, %q, %q", code, stdout, stderr)
	}
	wants := []string{
		"HOLDFAST_DATA_DIR, because the flag --data-dir", "HOLDFAST_BOOTSTRAP_EXPECT", "HOLDFAST_JOIN", "HOLDFAST_ADMIN_TOKEN",
		"zone in the configuration file, because HOLDFAST_ZONE", "node-id in the configuration file, because the flag",
	}
	for _, want := range wants {
		if !strings.Contains(stderr, "ignoring "+want) || strings.Count(stderr, "overrides it") != len(wants) {
			t.Fatalf("want %d warnings, one of them about %s:\n%s", len(wants), want, stderr)
		}
	}
}
