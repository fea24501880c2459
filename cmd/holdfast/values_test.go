package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/admin"
	"github.com/holdfast-mq/holdfast/node/config"
)

// parsedCommand parses a command line, and returns the result and the warnings.
func parsedCommand(t *testing.T, args ...string) (c *cli, warnings string) {
	t.Helper()
	c, stderr := &cli{}, &bytes.Buffer{}
	p, err := newParser(c, &shell.Env{Stderr: stderr}, "host", func(int) {})
	if err == nil {
		_, err = p.Parse(args)
	}
	if err != nil {
		t.Fatalf("%q: %v", args, err)
	}
	return c, stderr.String() + strings.Join(c.Serve.warnings, "\n")
}

// savedForms returns text as editors and shells save it.
func savedForms(text string) map[string]string {
	crlf := "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")
	var wide []byte
	for _, unit := range utf16.Encode([]rune(crlf)) {
		wide = binary.LittleEndian.AppendUint16(wide, unit)
	}
	return map[string]string{
		"BOM and CRLF": crlf, "UTF-16": string(wide), "trailing blanks": strings.ReplaceAll(text, "\n", " \t\n") + "\n",
	}
}

func TestFilesAreReadAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	const settings = "groups: 2\nbind: &host a\njoin:\n  - *host\n  - b\n---\n"
	forms := savedForms(settings)
	forms["tabs"] = strings.NewReplacer("  - ", "\t-\t", "  ", "\t", ": ", ":\t").Replace(settings)
	forms["non-breaking spaces"] = strings.ReplaceAll(strings.ReplaceAll(settings, " ", "\u00a0"), "host\u00a0", "host ")
	for form, text := range forms {
		got, err := parsed(t, "-c", writeSettings(t, t.TempDir(), "holdfast.yaml", text))
		if err != nil || got.Groups != 2 || !cmp.Equal(got.Join, []string{"a", "b"}) {
			t.Errorf("settings with %s: %+v, %v", form, got, err)
		}
	}
	const token = "0123456789abcdef"
	for form, text := range savedForms(token + "\n") {
		if got, err := config.ReadTokens("", writeSettings(t, t.TempDir(), "token", text)); !cmp.Equal(got, []string{token}) {
			t.Errorf("token with %s: %q, %v", form, got, err)
		}
	}
}

func TestVariablesMayHaveAnyCaseBlanksAndQuotes(t *testing.T) {
	for name, value := range map[string]string{
		"MIN_ACK": "Quorum\r", "PROFILE": `"LAN"`, "LOG_FORMAT": "JSON ", "LOG_LEVEL": " Warn", "GROUPS": "2\r",
		"NODE_ID": "'N1'", "DATA_DIR": "\"/var/lib/q\"\r", "DISK_MIN_FREE": " 1 gib ", "DISK_BALLAST": "512B",
		"JOIN": `"a:1 b:2, c:3,"`, "PEERS": "n1 = a:1;\nn2=b:2", "MAX_VOTERS": "\r", "CLUSTER_SECRET": `""`,
	} {
		t.Setenv("HOLDFAST_"+name, value)
	}
	c, _ := parsedCommand(t, "serve")
	want := node.DefaultConfig()
	want.MinAck, want.Groups, want.NodeID, want.DataDir = "quorum", 2, "N1", "/var/lib/q"
	want.DiskMinFree, want.DiskBallast = 1<<30, 512
	want.Join, want.Peers = []string{"a:1", "b:2", "c:3"}, []string{"n1=a:1", "n2=b:2"}
	if diff := cmp.Diff(want, c.Serve.givenConfig()); diff != "" || c.Serve.LogFormat != "json" || c.Serve.LogLevel != "warn" {
		t.Errorf("log %q, %q; (-want +got):\n%s", c.Serve.LogFormat, c.Serve.LogLevel, diff)
	}
}

func TestAnEmptyListenerVariableYieldsToOtherSettings(t *testing.T) {
	for _, name := range []string{"ADMIN", "SERF", "ROUTE"} {
		t.Setenv("HOLDFAST_"+name+"_LISTEN", "")
	}
	c, warnings := parsedCommand(t, "serve", "-c", writeSettings(t, t.TempDir(), "f", "admin-listen: 9\njoin: a"))
	if n := c.Serve.Node; n.AdminListen != "9" || n.SerfListen == "" || n.RouteListen == "" || warnings != "" {
		t.Errorf("%+v, %q", n, warnings)
	}
	if _, warnings := parsedCommand(t, "serve"); strings.Count(warnings, "turns the listener off") != 3 {
		t.Errorf("warnings: %q", warnings)
	}
}

func TestEveryCommandExpandsItsPaths(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	want := writeSettings(t, home, "x", "")
	for args, get := range map[string]func(*cli) string{
		"serve --config=~/x":                func(c *cli) string { return c.Serve.File },
		"serve --nats-config=~/x":           func(c *cli) string { return c.Serve.Node.NATSConfig },
		"serve --cluster-secret-file=~/x":   func(c *cli) string { return c.Serve.Node.ClusterSecretFile },
		"leave --admin-token-file=$HOME/x":  func(c *cli) string { return c.Leave.Client.TokenFile },
		"cluster local --dir=~/x":           func(c *cli) string { return c.Cluster.Local.Dir },
		"cluster recover ~/x --survivor=n1": func(c *cli) string { return c.Cluster.Recover.Dir },
		"demo --dir=~/x":                    func(c *cli) string { return c.Demo.Dir },
		"check ~/x":                         func(c *cli) string { return c.Check.Dir },
		"dump ${HOME}/x":                    func(c *cli) string { return c.Dump.Dir },
		"salvage data ~/x":                  func(c *cli) string { return c.Salvage.Out },
	} {
		if c, _ := parsedCommand(t, strings.Fields(args)...); get(c) != want {
			t.Errorf("%s: %q, want %q", args, get(c), want)
		}
	}
	for _, path := range []string{"~root/x", "${HOME:-/tmp}/x", "$(pwd)/x"} {
		if code, _, stderr := try(t, "dump", path); code != shell.ExitUsage || !strings.Contains(stderr, "path in full") {
			t.Errorf("%s: code %d, %q", path, code, stderr)
		}
	}
}

func TestAnExistingDirectoryWinsWithAWarning(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"~", "$HOME/data"} {
		if err := os.MkdirAll(name, 0o700); err != nil {
			t.Fatal(err)
		}
		c, warnings := parsedCommand(t, "serve", "-c", writeSettings(t, ".", "holdfast.yaml", "data-dir: '"+name+"'"))
		if c.Serve.Node.DataDir != name || !strings.Contains(warnings, shell.Absolute(name)) {
			t.Errorf("%s: directory %q, warnings %q", name, c.Serve.Node.DataDir, warnings)
		}
	}
}

func TestAMissingFileIsReportedWithBothPlaces(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"nats-config", "admin-token-file", "cluster-secret-file"} {
		dir := t.TempDir()
		_, _, stderr := try(t, "serve", "-c", writeSettings(t, dir, "holdfast.yaml", key+": missing"))
		if !strings.Contains(stderr, shell.Absolute("missing")) || !strings.Contains(stderr, filepath.Join(dir, "missing")) {
			t.Errorf("%s: %q", key, stderr)
		}
	}
}

func TestOperatorCommandsWarnOfUnknownVariables(t *testing.T) {
	t.Setenv("holdfast_admin", "127.0.0.1:8223")
	if _, warnings := parsedCommand(t, "leave"); !strings.Contains(warnings, "did you mean HOLDFAST_ADMIN?") {
		t.Errorf("warnings: %q", warnings)
	}
}

func TestDurationsTakeBareSecondsAndSpelledOutUnits(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"90", "90S", "1m30s", "1.5 min", "90 seconds", "90000ms"} {
		if c, _ := parsedCommand(t, "leave", "--timeout", text); c.Leave.Client.Timeout != 90*time.Second {
			t.Errorf("%q: %v", text, c.Leave.Client.Timeout)
		}
	}
	for _, text := range []string{"1d12h", "1.5 days", "1 Day 12 hours"} {
		if d, err := parseTimeout(text); d != 36*time.Hour || err != nil {
			t.Errorf("%q: %v, %v", text, d, err)
		}
	}
	for _, text := range []string{"0", "-1s", "-1d", "soon", "inf"} {
		if _, err := parseTimeout(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestChangesToTheClusterPrintJSONWhenAsked(t *testing.T) {
	t.Parallel()
	ok := admin.Health{OK: true}
	addr, _ := fakeAdmin(t, map[string]any{"/transfer": ok, "/remove": ok, "/leave": ok})
	for _, command := range []string{"cluster transfer --group 1", "cluster remove n2", "leave"} {
		code, stdout, stderr := try(t, append(strings.Fields(command), "--json", "--admin", addr)...)
		if code != shell.ExitOK || !strings.HasPrefix(stdout, "{\n  \"ok\": true") {
			t.Errorf("%s: code %d, %q, %q", command, code, stdout, stderr)
		}
	}
}

func TestFlagsReadTheSharedSpellingsOfDurations(t *testing.T) {
	t.Parallel()
	table, err := os.ReadFile("../../testenv/cases/durations.json")
	if err != nil {
		t.Fatal(err)
	}
	var spellings []struct {
		Text             string
		MS               int64
		Ambiguous, Error bool
	}
	if err := json.Unmarshal(table, &spellings); err != nil || len(spellings) == 0 {
		t.Fatalf("the table has no spellings: %v", err)
	}
	for _, want := range spellings {
		c, stderr, args := &cli{}, &bytes.Buffer{}, []string{"work", "Q", "cat", "--grace", want.Text}
		p, err := newParser(c, &shell.Env{Stderr: stderr, Args: args}, "host", func(int) {})
		if err == nil {
			_, err = p.Parse(args)
		}
		wrongValue := err == nil && c.Work.Grace.Milliseconds() != want.MS
		if (err != nil) != (want.Error || want.Ambiguous) || wrongValue || stderr.Len() > 0 {
			t.Errorf("got %v, error %v and warning %q; want %+v", c.Work.Grace, err, stderr, want)
		}
	}
}

// wantUnparsed checks that each command is wrong usage, whose error has a text.
func wantUnparsed(t *testing.T, text string, commands ...string) {
	t.Helper()
	for _, command := range commands {
		args := strings.Split(command, " ")
		p, err := newParser(&cli{}, &shell.Env{Stderr: new(bytes.Buffer), Args: args}, "host", func(int) {})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := p.Parse(args); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%+q: got %v, want %q", command, err, text)
		}
	}
}

func TestEveryKindOfFlagRejectsAnAmbiguousDuration(t *testing.T) {
	t.Parallel()
	wantUnparsed(t, "minutes or months",
		"job add Q --delay=3M", "job add Q --ttl 3M", "job add Q -H Holdfast-Backoff:1s,3M", "job ls Q --since 3M",
		"queue add Q --history-max-age 3M", "queue add Q --rate 100/M", "queue edit Q --tenant-rate 100/3M",
		"tenant edit Q acme --rate 5/M", "serve --recovery-wait 3M", "archive run /archive --keep 3M")
}

func TestIntervalsAndLifetimesNeedAUnit(t *testing.T) {
	t.Parallel()
	wantUnparsed(t, "has no unit", "queue add Q --history-max-age 7", "queue edit Q --history-max-age 1.5",
		"queue edit Q --batch-keep 90", "queue add Q --retry-for 3", "archive run /archive --keep 7",
		"serve --verify-interval 24", "serve --backup-interval 24", "archive run /archive --interval 5",
		"link GET http://a/v1 --expires 7", "queue stats Q --since 24", "queue pause Q --for 30", "job add Q --ttl 24")
	parsedCommand(t, "serve", "--verify-interval", "0", "--recovery-wait", "30")
	parsedCommand(t, "queue", "add", "Q", "--history-max-age", "0")
}

func TestNumbersAreDecimal(t *testing.T) {
	t.Parallel()
	c, _ := parsedCommand(t, "queue", "add", "Q", "--max-attempts", "010", "--max-bytes", "0100", "--max-waiting", "09")
	if add := c.Queue.Commands.Add; *add.Workers.MaxDeliver != 10 || *add.Queue.MaxBytes != 100 || *add.Workers.MaxWaiting != 9 {
		t.Errorf("got %d, %d and %d", *add.Workers.MaxDeliver, *add.Queue.MaxBytes, *add.Workers.MaxWaiting)
	}
	if c, _ := parsedCommand(t, "queue", "cancel", "Q", "--seq", "010"); c.Queue.Commands.Cancel.Seq[0] != 10 {
		t.Errorf("--seq is %v", c.Queue.Commands.Cancel.Seq)
	}
	if c, _ := parsedCommand(t, "job", "ls", "Q", "--from", "010"); c.Job.Ls.From != 10 {
		t.Errorf("--from is %d", c.Job.Ls.From)
	}
	if c, _ := parsedCommand(t, "cluster", "transfer", "--group", "010"); c.Cluster.Transfer.Group != 10 {
		t.Errorf("--group is %d", c.Cluster.Transfer.Group)
	}
	if c, _ := parsedCommand(t, "serve", "--groups", "010"); c.Serve.Node.Groups != 10 {
		t.Errorf("--groups is %d", c.Serve.Node.Groups)
	}
	wantUnparsed(t, "is not a", "queue add Q --max-attempts 0x10", "queue add Q --max-bytes 0b11", "job ls Q --from 0o7")
}

func TestNewNamesCannotHaveInvisibleCharacters(t *testing.T) {
	t.Parallel()
	wantUnparsed(t, "invisible character U+",
		"job add Q \ufeffa x", "job add Q --tenant \ufeffacme", "job add Q --id a\u200bb", "job add Q --key a\u00a0b",
		"job add Q --unique a\u200d", "job add Q --batch a,\u2060b", "queue add Q --subjects q\u00ad.>",
		"queue service add Q \ufeffbilling a", "queue service add Q billing \ufeffa", "schedule add Q \ufeffa @daily")
	parsedCommand(t, "job", "add", "Q", "--tenant", "Müller & \u0645\u06cc\u200c\u062e")
}

func TestAnEmptySelectionIsRejected(t *testing.T) {
	t.Parallel()
	wantUnparsed(t, "is empty", "queue redrive Q --filter=", "queue pause Q --consumer=", "job add Q --after=")
}

func TestClientCommandsReadTheVariablesOfTheLibraries(t *testing.T) {
	t.Setenv("NATS_INBOX_PREFIX", "_mine")
	t.Setenv("NATS_JS_DOMAIN", "hub")
	t.Setenv("NATS_TLS_FIRST", "1")
	t.Setenv("HOLDFAST_HEALTH_LISTEN", ":8080")
	c, warnings := parsedCommand(t, "work", "Q", "cat")
	if got := c.Work.Connection.Access; got.InboxPrefix != "_mine" || got.Domain != "hub" || !got.TLSFirst ||
		c.Work.HealthListen != ":8080" || strings.Contains(warnings, "variable HOLDFAST_HEALTH_LISTEN") {
		t.Errorf("%+v, %q", c.Work, warnings)
	}
}
