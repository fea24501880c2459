package hub

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/conf"
)

// Fingerprint identifies the settings of a configuration file, with the files that it includes and the certificates and
// keys that it names. For a file that cannot be parsed, it identifies the error.
func Fingerprint(path string) string {
	raw, err := parseBounded(path, conf.ParseFile)
	if err != nil {
		return err.Error()
	}
	digest, _ := readCertificates(fmt.Sprint(raw), raw)
	return string(digest[:])
}

// Certificates returns, by path, the certificate whose expiry ends the use of each loaded cert_file and ca_file: the first
// to expire of a chain, and the last of a bundle of authorities.
func (h *Hub) Certificates() map[string]*x509.Certificate { return maps.Clone(*h.certificates.Load()) }

// certificates is the result of Hub.Certificates.
type certificates map[string]*x509.Certificate

// readCertificates reads the TLS files of a configuration. The digest identifies their contents together with text.
func readCertificates(text string, raw map[string]any) (digest [sha256.Size]byte, found certificates) {
	sum, found := sha256.New(), certificates{}
	_, _ = sum.Write([]byte(text))
	eachTLSFile("", raw, func(key, path string) {
		content, _ := readBounded(path) // nats-server reports read errors
		_, _ = sum.Write(content)
		switch byExpiry := parseCertificates(content); {
		case len(byExpiry) == 0:
		case key == "cert_file":
			found[path] = byExpiry[0]
		case key == "ca_file" && found[path] == nil:
			found[path] = byExpiry[len(byExpiry)-1]
		}
	})
	return [sha256.Size]byte(sum.Sum(nil)), found
}

func eachTLSFile(key string, value any, visit func(key, path string)) {
	switch v := plain(value).(type) {
	case map[string]any:
		for _, k := range slices.Sorted(maps.Keys(v)) {
			eachTLSFile(strings.ToLower(k), v[k], visit)
		}
	case []any:
		for _, e := range v {
			eachTLSFile(key, e, visit)
		}
	case string:
		if key == "cert_file" || key == "key_file" || key == "ca_file" {
			visit(key, v)
		}
	}
}

// parseCertificates returns the certificates of a PEM file in the order in which they expire.
func parseCertificates(content []byte) (all []*x509.Certificate) {
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, cert)
		}
	}
	slices.SortFunc(all, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	return all
}

// checkRenewal rejects the replacement of a valid certificate by one that would lock the clients out.
func (c certificates) checkRenewal(next certificates, now time.Time) error {
	valid := func(cert *x509.Certificate) bool { return !now.Before(cert.NotBefore) && !now.After(cert.NotAfter) }
	for path, cert := range next {
		if old := c[path]; old != nil && valid(old) && !valid(cert) {
			return fmt.Errorf("%w: %s is valid only from %v to %v; install a current certificate",
				ErrConfig, path, cert.NotBefore, cert.NotAfter)
		}
	}
	return nil
}
