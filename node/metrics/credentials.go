package metrics

import "crypto/x509"

func (c collector) collectCredentials(e emitter) {
	e.gauge("reload_failed", "Whether a changed credential or NATS configuration file is not in use; see the log.",
		boolValue(c.ReloadFailed()))
	for file, cert := range c.Hub.Certificates() {
		collectCertificate(e.withLabels("listener", "nats", "file", file), cert)
	}
	if cert := c.AdminCertificate(); cert != nil {
		collectCertificate(e.withLabels("listener", "admin", "file", c.Settings.AdminTLSCert), cert)
	}
}

func collectCertificate(e emitter, cert *x509.Certificate) {
	e.gauge("certificate_expiry_timestamp_seconds", "When a certificate in use expires.", float64(cert.NotAfter.Unix()))
	e.gauge("certificate_lifetime_seconds", "Length of the validity period of a certificate in use.",
		float64(cert.NotAfter.Unix()-cert.NotBefore.Unix()))
}
