package hosts

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

const (
	apiServer = "https://localhost:6443"
	namespace = "jobs"
)

// An authority issues the certificates of the API server and of the nodes.
type authority struct {
	t    *testing.T
	self *tls.Certificate
	pem  []byte
	pool *x509.CertPool
}

func newAuthority(t *testing.T) *authority {
	a := &authority{t: t, pool: x509.NewCertPool()}
	cert, key := a.issue("authority", time.Now().Add(24*time.Hour))
	self, err := tls.X509KeyPair(cert, key)
	must(t, err)
	a.self, a.pem = &self, cert
	a.pool.AddCert(self.Leaf)
	return a
}

// issue returns a certificate for one name, and its key. The first one is the authority's own.
func (a *authority) issue(name string, expiry time.Time) (cert, key []byte) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(a.t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, NotBefore: time.Now(), NotAfter: expiry,
		IsCA: a.self == nil, BasicConstraintsValid: true,
	}
	signer := a.self
	if signer == nil {
		signer = &tls.Certificate{Leaf: template, PrivateKey: private}
	}
	cert, err = x509.CreateCertificate(rand.Reader, template, signer.Leaf, private.Public(), signer.PrivateKey)
	must(a.t, err)
	key, err = x509.MarshalECPrivateKey(private)
	must(a.t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: key})
}

// A controlPlane is etcd, the API server and the controllers, with a namespace that enforces restricted Pod Security.
type controlPlane struct {
	t      *testing.T
	token  string
	client http.Client
}

type object = map[string]any

// startControlPlane also points kubectl and helm at it.
func startControlPlane(t *testing.T, box *sandbox, ca *authority) *controlPlane {
	p := &controlPlane{t: t, token: rand.Text()}
	p.client.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.pool}}
	cert, key := ca.issue("localhost", time.Now().Add(24*time.Hour))
	keyFile := box.write(t, "api.key", string(key))
	config := box.write(t, "kubeconfig", fmt.Sprintf(`
clusters: [{name: test, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: test, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: test, namespace: %s}}]
current-context: test`, apiServer, box.write(t, "ca.crt", string(ca.pem)), p.token, namespace))
	t.Setenv("KUBECONFIG", config)
	t.Setenv("HOME", box.dir)

	start := func(program string, args ...string) {
		startChild(t, filepath.Join(box.logs, program+".log"), program, args...)
	}
	start("etcd", "--data-dir", box.dir+"/etcd", "--unsafe-no-fsync")
	start("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1",
		"--advertise-address", clientAddr.String(), "--endpoint-reconciler-type=none", "--service-cluster-ip-range=198.51.100.0/24",
		"--tls-cert-file", box.write(t, "api.crt", string(cert)), "--tls-private-key-file", keyFile,
		"--service-account-issuer", apiServer, "--service-account-key-file", keyFile, "--service-account-signing-key-file", keyFile,
		"--token-auth-file", box.write(t, "tokens", p.token+",test,1,system:masters"))
	poll.For(t, "the API server", func() error { return p.request(http.MethodGet, "/readyz", nil, nil) })
	start("kube-controller-manager", "--kubeconfig", config, "--leader-elect=false", "--secure-port=0",
		"--controllers=statefulset,serviceaccount,disruption,job,cronjob,deployment,replicaset,garbagecollector,pvc-protection")
	must(t, p.request(http.MethodPost, "/api/v1/namespaces", object{"metadata": object{
		"name": namespace, "labels": object{"pod-security.kubernetes.io/enforce": "restricted"},
	}}, nil))
	poll.For(t, "the controllers", func() error { return p.call(http.MethodGet, "serviceaccounts/default", nil, nil) })
	return p
}

func (b *sandbox) write(t *testing.T, name, text string) (path string) {
	path = filepath.Join(b.dir, name)
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// call is request for a core resource of the namespace.
func (p *controlPlane) call(method, resource string, body, into any) error {
	return p.request(method, "/api/v1/namespaces/"+namespace+"/"+resource, body, into)
}

func (p *controlPlane) request(method, path string, body, into any) error {
	text, err := json.Marshal(body)
	must(p.t, err)
	req, err := http.NewRequest(method, apiServer+path, bytes.NewReader(text))
	must(p.t, err)
	req.Header.Set("Authorization", "Bearer "+p.token)
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := p.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err = io.ReadAll(resp.Body)
	switch {
	case resp.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s: %w", path, os.ErrNotExist)
	case resp.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("%s %s: %s", method, path, text)
	case err != nil || into == nil:
		return err
	}
	return json.Unmarshal(text, into)
}

// secret returns the values of a Secret by their keys.
func (p *controlPlane) secret(name string) map[string]string {
	var secret struct{ Data map[string][]byte }
	must(p.t, p.call(http.MethodGet, "secrets/"+name, nil, &secret))
	values := make(map[string]string)
	for key, value := range secret.Data {
		values[key] = string(value)
	}
	return values
}
