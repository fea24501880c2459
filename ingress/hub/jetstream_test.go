package hub

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// check validates a file and returns the warnings, one a line.
func check(t *testing.T, text string) (string, error) {
	t.Helper()
	core, logs := observer.New(zap.WarnLevel)
	err := Check(Config{ConfigFile: write(t, "nats.conf", text), Log: zap.New(core)})
	var lines []string
	for _, e := range logs.All() {
		lines = append(lines, e.Message)
	}
	return strings.Join(lines, "\n"), err
}

// parserKeys returns the keys that a function of nats-server's parser accepts in its block.
func parserKeys(t *testing.T, source, function string) []string {
	t.Helper()
	_, body, _ := strings.Cut(source, "\nfunc "+function+"(")
	body, _, _ = strings.Cut(body, "\n}\n")
	start := regexp.MustCompile(`\n(\t+)switch strings.ToLower\(mk\) {`).FindStringSubmatchIndex(body)
	if start == nil {
		t.Fatalf("%s of nats-server has no switch over keys", function)
	}
	var keys []string
	cases := regexp.MustCompile(`\n` + body[start[2]:start[3]] + `case (.*):`)
	for _, m := range cases.FindAllStringSubmatch(body[start[0]:], -1) {
		keys = append(keys, strings.Split(strings.ReplaceAll(m[1], `"`, ""), ", ")...)
	}
	return keys
}

// The keys come from nats-server's source, so an upgrade that adds one fails here.
func TestEveryJetStreamKeyIsHonouredWarnedAboutOrRejected(t *testing.T) {
	t.Parallel()
	dir, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}",
		"github.com/nats-io/nats-server/v2").Output()
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "server", "opts.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, block := range []struct{ function, path, format string }{
		{"parseJetStream", "jetstream.", "jetstream { %s }"},
		{"parseJetStreamLimits", "jetstream.limits.", "jetstream { limits { %s } }"},
		{"parseJetStreamLimitsBatch", "jetstream.limits.batch.", "jetstream { limits { batch { %s } } }"},
		{
			"parseJetStreamForAccount", "accounts.A.jetstream.",
			"accounts { A { users: [{user: a, password: a}], jetstream { %s } } }",
		},
	} {
		for _, key := range parserKeys(t, string(source), block.function) {
			if key != "limits" && key != "batch" && !isTreated(t, block.format, block.path, key) {
				t.Errorf("%s%s is silently ignored; add it to jetstream.go", block.path, key)
			}
		}
	}
}

// isTreated reports whether some valid value of a key is rejected by name, is warned about, or has an effect.
func isTreated(t *testing.T, format, path, key string) bool {
	t.Helper()
	effect := func(setting string) any {
		p, err := newPlan(Config{ConfigFile: write(t, "nats.conf", fmt.Sprintf(format, setting))})
		if err != nil {
			t.Fatal(err)
		}
		return []any{p.quotas(), p.file.js.Domain}
	}
	name := `"` + path + key + `"`
	for _, value := range []string{"7", "false", "true", `"7s"`, "owner", "{}"} {
		setting := key + ": " + value
		warnings, err := check(t, fmt.Sprintf(format, setting))
		if strings.Contains(fmt.Sprint(warnings, err), name) || (err == nil && !reflect.DeepEqual(effect(setting), effect(""))) {
			return true
		}
	}
	return false
}

func TestUnsupportedSettingsAreRejectedByName(t *testing.T) {
	t.Parallel()
	resolver := filepath.Join(t.TempDir(), "jwt")
	for text, want := range map[string]string{
		"jetstream { key: hunter2 }":                         `"jetstream.key": ` + noEncryption,
		"JetStream { EK: hunter2, enabled: false }":          `"jetstream.EK": ` + noEncryption,
		"jetstream { prev_encryption_key: hunter2 }":         `"jetstream.prev_encryption_key": ` + noEncryption,
		"jetstream { cipher: aes }":                          `"jetstream.cipher": ` + noEncryption,
		"jetstream { tpm { encryption_password: hunter2 } }": `"jetstream.tpm": ` + noEncryption,
		`jetstream { domain: "a.b" }`:                        `"jetstream.domain"`,
		"jetstream { domain: ACK }":                          `"jetstream.domain"`,
		`cluster { port: "6222" }`:                           `"cluster.port" must be a whole number, not text`,
		"https_port: 8443":                                   `"https"`,
		`pid_file: "` + resolver + `/pid"`:                   `"pid_file"`,
		`leafnodes { port: -1, min_version: "9.0.0" }`:       `"leafnodes.min_version"`,
		"no_header_support: true":                            `"no_header_support"`,
		"leafnodes { port: -1, isolate: true }":              `"leafnodes.isolate_leafnode_interest"`,
		"operator: missing.jwt":                              `"operator"`,
		`resolver { type: full, dir: "` + resolver + `" }`:   `"resolver"`,
		"\ufeffdebug: false":                                 "byte order mark",
		"\xff\xfed\x00:\x001\x00":                            "UTF-16",
		"max_payload: 2MB, max_pending: 1MB":                 "max_payload",

		"accounts { S { jetstream: enabled } }, system_account: S":                                           `"accounts.S.jetstream"`,
		"accounts { A { jetstream: enabled } }, default_js_domain { A: d }":                                  `"default_js_domain.A"`,
		"authorization { token: a }, websocket { port: -1, no_tls: true, authorization { token: hunter2 } }": `"websocket.authorization"`,
	} {
		_, err := check(t, text)
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want an error with %s and without secrets", text, err, want)
		}
	}
	if _, err := os.Stat(resolver); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the resolver's directory was created: %v", err)
	}
}

func TestIgnoredSettingsAreWarnedAbout(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`jetstream { store_dir: "./js" }`:                        "--data-dir",
		`store_dir: "./js"`:                                      "--data-dir",
		`DIR: "./js", jetstream { store_dir: $DIR }`:             "--data-dir",
		"jetstream { sync_interval: always }":                    "--min-ack",
		"logtime: false":                                         `"logtime"`,
		"trace: true":                                            "--log-level",
		"feature_flags { js_ack_fc_v2: true }":                   `"feature_flags.js_ack_fc_v2"`,
		"ping_interval: 30":                                      "ping_interval should be converted",
		"jetstream: disabled":                                    "no account has JetStream",
		"accounts { A { users: [{user: a, password: a}] } }":     "no account has JetStream",
		"jetstream { strict: true, domain: d, max_file: 1GB }":   "",
		"mappings { a: b }, jetstream { limits { }, domain: d }": "",
	} {
		got, err := check(t, text)
		unexpectedWarning := want == "" && got != ""
		if err != nil || !strings.Contains(got, want) || unexpectedWarning {
			t.Errorf("%s: warnings %q, error %v; want %q", text, got, err, want)
		}
	}
}

func TestAccountsMayShareBlocksThroughVariables(t *testing.T) {
	t.Parallel()
	p, err := newPlan(Config{ConfigFile: write(t, "nats.conf", `
LIMITS: { max_connections: 5 }
TENANT: { STREAMS: 3, jetstream { max_streams: $STREAMS }, limits: $LIMITS }
authorization { users: [{user: a, password: a}] }
accounts { A: $TENANT, B: $TENANT, C { STREAMS: 3, jetstream { max_streams: $STREAMS } } }`)})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.options(nil); err != nil {
		t.Error(err)
	}
	for _, name := range []string{"A", "B", "C"} {
		if q := p.quotas().Accounts[name]; !q.JetStream || q.MaxStreams != 3 {
			t.Errorf("account %s has %+v", name, q)
		}
	}
	if a, b := p.file.accs["A"].maxConns, p.file.accs["B"].maxConns; a != 6 || b != 6 {
		t.Errorf("max_connections became %d and %d, want 6 with our connection", a, b)
	}
}

func TestAFlagMayCompleteAnAddressOfTheFile(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"port: 4333, cluster { port: 6333 }", "listen: 4333, cluster { listen: 6333 }", `host: "127.0.0.2"`,
	} {
		p, err := newPlan(Config{
			ConfigFile: write(t, "nats.conf", text), Listen: "127.0.0.2:4333", RouteListen: "127.0.0.2:6333",
		})
		if err != nil || p.listen.String() != "127.0.0.2:4333" {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestOurPasswordsCauseNoPlaintextWarning(t *testing.T) {
	t.Parallel()
	for password, want := range map[string]int{"secret": 1, bcryptOfSecret: 0} {
		core, logs := observer.New(zap.WarnLevel)
		path := write(t, "nats.conf", `authorization { user: a, password: "`+password+`" }`)
		start(t, Config{ConfigFile: path, Log: zap.New(core)})
		if got := logs.FilterMessageSnippet("Plaintext passwords").Len(); got != want {
			t.Errorf("password %s: %d warnings, want %d", password, got, want)
		}
	}
}
