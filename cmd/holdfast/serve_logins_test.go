package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/secret"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestANodeThatWouldServeStrangersExitsAndWritesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	token := writeSettings(t, dir, "client.token", secret.New())
	files := strings.NewReplacer(
		"@token", token, "@short", writeSettings(t, dir, "short.token", "short"),
		"@remote", writeSettings(t, dir, "remote.conf", `leafnodes { remotes: [{ url: "nats://127.0.0.1:1" }] }`),
		"@users", writeSettings(t, dir, "users.conf", "authorization { user: a, password: p }"),
		"@routes", writeSettings(t, dir, "routes.conf", `cluster { listen: "127.0.0.1:6333", routes: ["nats://127.0.0.1:1"] }`),
	)
	remedies := []string{config.ClientTokenVariable, "--allow-anonymous"}
	secret := []string{config.SecretFlag, "restart all nodes together"}
	for flags, want := range map[string][]string{
		"--container":                                      remedies,
		"--listen 0.0.0.0:0":                               remedies,
		"--nats-config @remote":                            remedies,
		"--nats-config @users --join 127.0.0.1:1":          secret,
		"--client-token-file @token --bootstrap-expect 3":  secret,
		"--client-token-file @token --nats-config @routes": secret,
		"--client-token-file @token --nats-config @users":  {"has logins"},
		"--client-token-file @short":                       {"holds 5 characters"},

		"--client-token-file @token --admin-token-file @token":    {"clients must not have"},
		"--client-token-file @token --cluster-secret-file @token": {"clients must not have"},
	} {
		data := filepath.Join(dir, "data")
		args := slices.Concat([]string{"serve", "--node-id=n1", "--data-dir", data}, strings.Fields(files.Replace(flags)))
		wantRun(t, shell.ExitUsage, append(args, "--check-config"), want...) // first, so that a mistake opens no port
		if t.Failed() {
			return
		}
		wantRun(t, shell.ExitUsage, args, want...)
		if shell.Exists(data) {
			t.Fatalf("%s: the node has created its data directory", flags)
		}
	}
}

func TestCommandsLogInWithTheClientToken(t *testing.T) {
	token := secret.New()
	file := writeSettings(t, t.TempDir(), "client.token", token)
	c := testcluster.Start(t, 1, testcluster.Options{Configure: func(cfg *node.Config) { cfg.ClientTokenFile = file }})
	list := []string{"queue", "ls", "--server", c.Nodes[0].URL()}
	wantRun(t, shell.ExitFailed, list, "--token")
	t.Setenv(config.ClientTokenVariable, token)
	wantRun(t, shell.ExitOK, list)

	next := secret.New()
	if err := os.WriteFile(file, []byte(next), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.Running("n1").Reload(); err != nil {
		t.Fatal(err)
	}
	wantRun(t, shell.ExitFailed, list, "--token")
	t.Setenv("NATS_TOKEN", next)
	wantRun(t, shell.ExitOK, list)
}

func TestAMemberOfAClusterGetsNoLoginsWithoutASecret(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3, testcluster.Options{})
	token := writeSettings(t, t.TempDir(), "client.token", secret.New())
	c.Kill("n1", "n2", "n3")
	wantRun(t, shell.ExitUsage, []string{
		"serve", "--check-config", "--data-dir", c.Get("n1").Config().DataDir, "--client-token-file", token,
	}, config.SecretFlag)
}

func TestPayloadsAreHiddenFromTheReadOnlyTokenByDefault(t *testing.T) {
	for value, want := range map[string]bool{"": true, "false": false} {
		t.Setenv("HOLDFAST_ADMIN_HIDE_PAYLOADS", value)
		if cfg, err := parsed(t); err != nil || cfg.AdminHidePayloads != want {
			t.Errorf("with %q, payloads are hidden: %t, %v", value, cfg.AdminHidePayloads, err)
		}
	}
}
