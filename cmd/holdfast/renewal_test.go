package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestSwappedSecretIsLoadedWithoutASignal(t *testing.T) {
	t.Parallel()
	q, dir := queueTest{t: t}, t.TempDir()
	mounted := func(name string) string { return filepath.Join(dir, "..data", name) }
	// mount replaces all files as the kubelet does.
	mount := func(password string) {
		version := t.TempDir()
		writeCertificate(t, version)
		writeSettings(t, version, "token", password)
		writeSettings(t, version, "passwords.conf", "PASSWORD="+password)
		q.must(os.Symlink(version, filepath.Join(dir, "..next")))
		q.must(os.Rename(filepath.Join(dir, "..next"), mounted("")))
	}
	const first, second = "the-first-password", "the-second-password"
	mount(first)
	cert, key := mounted("cert.pem"), mounted("key.pem")
	webSocket, err := testenv.NewPorts(t).Address()
	q.must(err)
	config := writeSettings(t, dir, "nats.conf", fmt.Sprintf(`include "..data/passwords.conf"
		authorization { users: [{user: app, password: $PASSWORD}] }
		tls { cert_file: %[1]q, key_file: %[2]q, ca_file: %[1]q, verify: true }
		websocket { listen: %[3]q, tls { cert_file: %[1]q, key_file: %[2]q } }`, cert, key, webSocket))
	n := startLimitedNode(t, "--nats-config", config, "--admin-tls-cert", cert, "--admin-tls-key", key,
		"--admin-token-file", mounted("token"))

	mount(second)
	pair, err := tls.LoadX509KeyPair(cert, key)
	q.must(err)
	renewed := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{pair}}
	renewed.RootCAs.AddCert(pair.Leaf)
	n.awaitLog("a file has changed")
	for _, url := range []string{"tls://" + n.client, "wss://" + webSocket} {
		for password, want := range map[string]error{first: nats.ErrAuthorization, second: nil} {
			poll.For(t, url+" with "+password, func() bool {
				nc, err := nats.Connect(url, nats.Secure(renewed), nats.UserInfo("app", password))
				nc.Close()
				return errors.Is(err, want)
			})
		}
	}

	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+n.admin+"/metrics", http.NoBody)
	q.must(err)
	request.Header.Set("Authorization", "Bearer "+second)
	response, err := (&http.Transport{TLSClientConfig: renewed, DisableKeepAlives: true}).RoundTrip(request)
	q.must(err)
	metrics, err := io.ReadAll(response.Body)
	q.must(errors.Join(err, response.Body.Close()))
	for _, listener := range []string{"nats", "admin"} {
		labels := fmt.Sprintf("{file=%q,listener=%q} ", cert, listener)
		for _, want := range []string{
			fmt.Sprint("holdfast_certificate_expiry_timestamp_seconds", labels, float64(pair.Leaf.NotAfter.Unix())),
			"holdfast_certificate_lifetime_seconds" + labels, "holdfast_reload_failed 0",
		} {
			if !strings.Contains(string(metrics), want) {
				t.Errorf("the metrics lack %s", want)
			}
		}
	}
}
