package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

func TestUplinkCredentialsAreNeverPrinted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "holdfast.yaml")
	if err := os.WriteFile(file, []byte("nats-leaf-url: ['tls://u:hunter2@a', 'tls://hunter2@b:1']\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"--config", file, "--nats-max-payload", "2MiB"}, shell.ExitOK, "tls://REDACTED@a,tls://REDACTED@b:1"},
		{[]string{"--nats-leaf-url", "nats://u:hunter2@a,", "nats://u:hunter2@b"}, shell.ExitUsage, "REDACTED@b"},
		{[]string{"--nats-leaf-url", "nats://u:hunter2/x@a"}, shell.ExitUsage, "URL 1 is not valid"},
		{[]string{"--nats-url", "nats://u:hunter2@a"}, shell.ExitUsage, "unknown flag --nats-url"},
		{[]string{"--nats-leaf-url", "nats://a", "--nats-creds", file}, shell.ExitUsage, "no valid user JWT"},
	} {
		code, stdout, stderr := try(t, slices.Concat([]string{"serve", "--check-config", "--data-dir", dir}, ephemeral, c.args)...)
		if out := stdout + stderr; code != c.code || !strings.Contains(out, c.want) || strings.Contains(out, "hunter2") {
			t.Errorf("%v: exit code %d, want %d and %q without the password:\n%s", c.args, code, c.code, c.want, out)
		}
	}
}

func TestHelpListsOnlyFlagsThatWork(t *testing.T) {
	t.Parallel()
	_, help, _ := try(t, "serve", "--help")
	if !strings.Contains(help, "--nats-leaf-url") || strings.Contains(help, "supported") {
		t.Errorf("the help:\n%s", help)
	}
}
