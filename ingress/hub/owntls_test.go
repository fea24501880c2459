package hub

import (
	"crypto/x509"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
)

// The user's certificate is of no use to our connections: it is not for clients, and another authority is trusted.
func TestOurConnectionsPassEveryTLSOption(t *testing.T) {
	t.Parallel()
	cert, key := certFiles(t, x509.ExtKeyUsageServerAuth)
	ca, _ := certFiles(t)
	const (
		accounts = `accounts { "Ä 1" { users: [{user: "CN=joe"}] } }`
		pinned   = `verify: true, pinned_certs: ["` + "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef" + `"]`
	)
	for name, c := range map[string]struct{ tls, account, more, leaf string }{
		"verify":             {"verify: true", "$G", "", ""},
		"map":                {"verify_and_map: true", "Ä 1", accounts, ""},
		"map to leaf users":  {"verify_and_map: true", "Ä 1", accounts, `authorization { users: [{user: "CN=l"}] }`},
		"map without users":  {"verify_and_map: true", "$G", "authorization { token: t }", ""},
		"map first":          {"verify_and_map: true, handshake_first: true", "Ä 1", accounts, ""},
		"first":              {"handshake_first: true", "$G", "", ""},
		"first or later":     {`handshake_first: "1h"`, "$G", "", ""},
		"map first or later": {`verify_and_map: true, handshake_first: "1h"`, "Ä 1", accounts, ""},
		"later with a proxy": {`handshake_first: "1h"`, "$G", "proxy_protocol: true", ""},
		"map behind a proxy": {"verify_and_map: true", "Ä 1", accounts + ", proxy_protocol: true", ""},
		"pinned":             {pinned, "$G", "", ""},
		"ocsp peer":          {"verify_and_map: true, ocsp_peer: true", "Ä 1", accounts + ", ocsp_cache: false", ""},
		"ciphers": {
			`verify: true, min_version: "1.2", cipher_suites: [TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384], ` +
				`curve_preferences: [CurveP521]`, "$G", "allow_non_tls: true", "",
		},
		"proxy required": {"", "$G", "", "authorization { user: l, password: p, proxy_required: true }"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			block := `tls { cert_file: "` + cert + `", key_file: "` + key + `", ca_file: "` + ca + `", timeout: 10
				` + c.tls + "}\n"
			text := block + c.more + "\nleafnodes { listen: \"127.0.0.1:-1\"\n" + block + c.leaf + "}\n"
			path := write(t, "nats.conf", text)
			h := start(t, Config{ConfigFile: path})
			ours := service(t, h, c.account)
			count(t, ownClient(t, h, c.account), "x", nil)
			rewrite(t, path, strings.Replace(text, `["0123`, `["3210`, 1)+"ping_max: 3")
			reload(t, h)
			if got := leafAccount(t, h, c.account); got != c.account {
				t.Errorf("our link is in %q", got)
			}
			answer(t, ours, "ask", "ours")
			if n := ours.Stats().Reconnects; n != 0 {
				t.Errorf("the reload closed our connection %d times", n)
			}
		})
	}
}

func TestOurServerNameAdmitsNoOtherKey(t *testing.T) {
	t.Parallel()
	cert, key := certFiles(t, x509.ExtKeyUsageServerAuth)
	h := start(t, Config{
		ConfigFile: write(t, "nats.conf", `tls { cert_file: "`+cert+`", key_file: "`+key+`", verify: true }`),
	})
	for key, want := range map[*ownKey]bool{&h.plan.key: true, new(newOwnKey()): false} {
		cfg, err := key.config("")
		if err != nil {
			t.Fatal(err)
		}
		cfg.VerifyConnection = nil // leave the decision to the server
		nc, err := nats.Connect(h.ClientURL(), nats.Secure(cfg), nats.Timeout(testTimeout))
		if (err == nil) != want {
			t.Errorf("our key: %v, error: %v", want, err)
		}
		nc.Close()
	}
}
