package main

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"
)

// secretArgs writes a cluster secret into dir and returns the flags that make Holdfast use it.
func secretArgs(dir string) ([]string, error) {
	file := filepath.Join(dir, "cluster.secret")
	return []string{"--cluster-secret-file", file}, os.WriteFile(file, []byte(rand.Text()+rand.Text()), 0o600)
}

// routeCertificate writes one self-signed certificate and its key, for all servers of a cluster, and returns the file.
func routeCertificate(dir string) (string, error) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return "", err
	}
	template := &x509.Certificate{
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 1, 0),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage:    x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	cert, certErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, keyErr := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(certErr, keyErr); err != nil {
		return "", fmt.Errorf("route certificate: %w", err)
	}
	file := filepath.Join(dir, "route.pem")
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	return file, os.WriteFile(file, text, 0o600)
}
