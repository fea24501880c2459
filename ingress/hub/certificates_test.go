package hub

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestFingerprintCoversIncludesAndTLSFiles(t *testing.T) {
	t.Parallel()
	cert, key := certFiles(t)
	ca, _ := certFiles(t)
	path := write(t, "hub.conf", fmt.Sprintf(`include "passwords.conf"
		authorization { users: [{user: a, password: $A}] }
		leafnodes { remotes: [{tls { cert_file: %q, key_file: %q, ca_file: %q }}] }`, cert, key, ca))
	passwords := filepath.Join(filepath.Dir(path), "passwords.conf")
	for i, file := range []string{passwords, passwords, cert, key, ca} {
		before := Fingerprint(path)
		rewrite(t, file, fmt.Sprintf("A=p%d", i))
		if after := Fingerprint(path); after == before || after != Fingerprint(path) {
			t.Errorf("after a change of %s, the fingerprint is the same, or unstable", file)
		}
	}
}

func TestCertificateIsRenewedBesideABrokenFileUnlessItIsNotValid(t *testing.T) {
	t.Parallel()
	cert, key := certFiles(t, x509.ExtKeyUsageServerAuth)
	path := write(t, "hub.conf", fmt.Sprintf(`tls { cert_file: %q, key_file: %q }`, cert, key))
	h := start(t, Config{ConfigFile: path})
	old := certificates(h.Certificates())
	newCert, newKey := certFiles(t, x509.ExtKeyUsageServerAuth)
	if err := errors.Join(os.Rename(newCert, cert), os.Rename(newKey, key)); err != nil {
		t.Fatal(err)
	}
	rewrite(t, path, "tls {")
	err := h.Reload()
	served := h.live.Load().TLSConfig.Certificates[0].Leaf
	if !errors.Is(err, ErrConfig) || served.Equal(old[cert]) || !served.Equal(h.Certificates()[cert]) {
		t.Errorf("the certificate was not renewed, or the error is wrong: %v", err)
	}
	now := time.Now()
	for from, valid := range map[time.Duration]bool{-2 * time.Hour: false, 0: true, time.Minute: false} {
		next := certificates{cert: {NotBefore: now.Add(from), NotAfter: now.Add(from + time.Hour)}}
		if err := old.checkRenewal(next, now); (err == nil) != valid {
			t.Errorf("a certificate for an hour from %v: %v", from, err)
		}
	}
}
