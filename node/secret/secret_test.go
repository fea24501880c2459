package secret

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/node/host/smallfile"
)

const (
	secretA = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
	secretB = "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
)

func keyring(t *testing.T, secrets ...string) *Keyring {
	t.Helper()
	k, err := NewKeyring(secrets...)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// handshake connects the two configurations over loopback and returns each side's result.
func handshake(t *testing.T, client, server *tls.Config) (clientErr, serverErr error) {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	served := make(chan error, 1)
	go func() {
		c, err := l.Accept()
		if err == nil {
			_, err = tls.Server(c, server).Write([]byte{1})
			_ = c.Close()
		}
		served <- err
	}()
	c, err := new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, err = tls.Client(c, client).Read(make([]byte, 1))
	return err, <-served
}

func TestSecurityHandshakeNeedsAnAcceptedSecretInBothDirections(t *testing.T) {
	t.Parallel()
	a, ab, ba, b := []string{secretA}, []string{secretA, secretB}, []string{secretB, secretA}, []string{secretB}
	for _, tc := range []struct {
		name string
		x, y []string
		ok   bool
	}{
		{"same", a, a, true},
		{"added", a, ab, true},
		{"swapped", ab, ba, true},
		{"removed", ba, b, true},
		{"different", a, b, false},
		{"swapped too early", a, ba, false},
	} {
		x, y := keyring(t, tc.x...).TLS(Raft), keyring(t, tc.y...).TLS(Raft)
		for _, pair := range [][2]*tls.Config{{x, y}, {y, x}} {
			c, s := handshake(t, pair[0], pair[1])
			wrongReason := s != nil && Classify(s) != WrongSecret
			if (c == nil) != tc.ok || (s == nil) != tc.ok || wrongReason {
				t.Errorf("%s: client %v, server %v", tc.name, c, s)
			}
		}
	}
}

func TestSecurityHandshakeRejectsOtherPlanesOldTLSAndAnonymousClients(t *testing.T) {
	t.Parallel()
	k := keyring(t, secretA)
	old, anonymous := k.TLS(Raft), k.TLS(Raft)
	old.MinVersion, old.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
	anonymous.GetClientCertificate = nil
	for want, client := range map[Reason]*tls.Config{WrongSecret: k.TLS(Routes), Malformed: old, NoSecret: anonymous} {
		if _, err := handshake(t, client, k.TLS(Raft)); err == nil || Classify(err) != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestSecurityConfigurationFollowsTheKeyring(t *testing.T) {
	t.Parallel()
	k := keyring(t, secretA)
	config, gossip := k.TLS(Routes).Clone(), k.GossipKeys()[0]
	config.Time = func() time.Time { return time.Unix(-1e9, 0) }
	if err := k.Replace(secretB); err != nil {
		t.Fatal(err)
	}
	if c, s := handshake(t, keyring(t, secretB).TLS(Routes), config); c != nil || s != nil {
		t.Errorf("new secret: client %v, server %v", c, s)
	}
	if _, err := handshake(t, keyring(t, secretA, secretB).TLS(Routes), config); !errors.Is(err, ErrWrongSecret) {
		t.Errorf("removed secret: %v", err)
	}
	if bytes.Equal(gossip, k.GossipKeys()[0]) {
		t.Error("the gossip key did not change")
	}
}

// Nodes of different releases must derive the same keys. The value was computed with Python's hmac module.
func TestSecurityKeyDerivationIsStable(t *testing.T) {
	t.Parallel()
	const want = "e785da666dd0f949d6cbc68c69e942ce27692a5fc3b50a4d72e717eb69b5cc7c"
	if got := fmt.Sprintf("%x", keyring(t, secretA).GossipKeys()[0]); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func parseFile(t *testing.T, text string) ([]string, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	secrets, err := smallfile.ReadSecrets(path)
	if err != nil {
		return nil, err
	}
	return secrets, Check(secrets)
}

func TestSecurityFilesAreReadAsEditorsSaveThem(t *testing.T) {
	t.Parallel()
	units := strings.Join(strings.Split(secretA+"\r\n"+secretB, ""), "\x00")
	for name, text := range map[string]string{
		"plain":        secretA + "\n" + secretB,
		"BOM and CRLF": "\ufeff" + secretA + "\r\n\ufeff" + secretB + "\r\n",
		"CR":           secretA + "\r" + secretB + "\r",
		"blanks":       "\n  " + secretA + " \t\n\n" + secretB + "\u00a0\n\n",
		"comments":     "# in use\n" + secretA + "\n#" + New() + "\n" + secretB,
		"quotes":       `"` + secretA + "\"\n'" + secretB + "'",
		"UTF-16LE":     "\xff\xfe" + units + "\x00",
		"UTF-16BE":     "\xfe\xff\x00" + units,
	} {
		if got, err := parseFile(t, text); err != nil || !slices.Equal(got, []string{secretA, secretB}) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestSecurityInvalidFilesAreRejectedWithoutEcho(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"\n":                              "no secret",
		secretA[1:]:                       "31 characters",
		secretA + " " + secretB:           "secret 1 contains a blank",
		secretA + "\n" + secretA + "\xff": "secret 2",
		strings.Repeat(secretA+"\n", 3):   "3 secrets",
		strings.Repeat("a", 17<<20):       "larger than",
	} {
		_, err := parseFile(t, text)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "aaaa") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestSecurityRejectionsAreLoggedOncePerHostInBoundedMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.WarnLevel)
		r := NewRejections(zap.New(core))
		for port := range 100 {
			r.Record(Raft, WrongSecret, fmt.Sprintf("192.0.2.1:%d", port), ErrWrongSecret)
		}
		if logs.Len() != 1 || r.Count(Raft, WrongSecret) != 100 {
			t.Fatalf("%d lines for %d rejections", logs.Len(), r.Count(Raft, WrongSecret))
		}
		for i := range 3 * maxSources {
			r.Record(Gossip, Malformed, fmt.Sprintf("[2001:db8::%x]:1", i), nil)
		}
		if len(r.seen) != maxSources || logs.Len() != maxSources+1 || r.Count(Gossip, Malformed) != 3*maxSources {
			t.Fatalf("%d sources, %d lines, %d rejections", len(r.seen), logs.Len(), r.Count(Gossip, Malformed))
		}
		<-time.After(forgetAfter + time.Second)
		logs.TakeAll()
		r.Record(Raft, NoSecret, "192.0.2.2:1", nil)
		if logs.Len() != 1 || len(r.seen) != 1 {
			t.Errorf("after a quiet hour: %d lines, %d sources", logs.Len(), len(r.seen))
		}
	})
}
