package secret

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"sync/atomic"
	"time"
)

// A Plane is one kind of traffic between nodes.
type Plane string

// The planes. Their names are part of the key derivation and must not change.
const (
	Raft   Plane = "raft"
	Routes Plane = "routes"
	Gossip Plane = "gossip"
)

func allPlanes() []Plane { return []Plane{Raft, Routes, Gossip} }

// ErrWrongSecret means that the key of a TLS peer is derived from no secret in the keyring.
var ErrWrongSecret = errors.New("the peer has a different cluster secret")

// A Keyring holds the keys of one or two secrets. It is safe for concurrent use.
type Keyring struct {
	current atomic.Pointer[map[Plane][]key] // the key in use comes first
}

// key is the key material that one secret yields for one plane.
type key struct {
	aes    []byte // used for gossip packets only
	public ed25519.PublicKey
	cert   *tls.Certificate
}

// NewKeyring returns a keyring of the secrets that Parse returned.
func NewKeyring(secrets ...string) (*Keyring, error) {
	k := &Keyring{}
	if err := k.Replace(secrets...); err != nil {
		return nil, err
	}
	return k, nil
}

// Replace switches to other secrets. It affects later handshakes; the owner of an open connection must close
// it once Trusts is false. After an error the keyring is unchanged.
func (k *Keyring) Replace(secrets ...string) error {
	if len(secrets) == 0 || len(secrets) > maxSecrets {
		return fmt.Errorf("%d secrets: want 1 or %d", len(secrets), maxSecrets)
	}
	next := make(map[Plane][]key)
	for _, p := range allPlanes() {
		for _, s := range secrets {
			derived, err := deriveKey(s, p)
			if err != nil {
				return fmt.Errorf("derive the %s key: %w", p, err)
			}
			next[p] = append(next[p], derived)
		}
	}
	k.current.Store(&next)
	return nil
}

func deriveKey(secret string, p Plane) (key, error) {
	const salt, aesKeySize = "holdfast cluster secret v1", 32
	material, err := hkdf.Key(sha256.New, []byte(secret), []byte(salt), string(p), aesKeySize+ed25519.SeedSize)
	if err != nil {
		return key{}, err
	}
	private := ed25519.NewKeyFromSeed(material[aesKeySize:])
	public, _ := private.Public().(ed25519.PublicKey)
	// The certificate only carries the public key. Peers ignore its other fields.
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		NotBefore:    time.Unix(0, 0),
		NotAfter:     time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return key{}, err
	}
	return key{material[:aesKeySize], public, &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}}, nil
}

func (k *Keyring) keysOf(p Plane) []key { return (*k.current.Load())[p] }

// GossipKeys returns one AES-256 key per secret. The first encrypts; all decrypt.
func (k *Keyring) GossipKeys() [][]byte {
	keys := k.keysOf(Gossip)
	out := make([][]byte, len(keys))
	for i, key := range keys {
		out[i] = slices.Clone(key.aes)
	}
	return out
}

// TLS returns a configuration for both the dialer and the listener of a plane. Each side proves that it has
// the first secret and accepts a peer that proves either one. The configuration and its clones follow Replace.
func (k *Keyring) TLS(p Plane) *tls.Config {
	own := func() *tls.Certificate { return k.keysOf(p)[0].cert }
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		ClientAuth:             tls.RequireAnyClientCert,
		SessionTicketsDisabled: true,
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return own(), nil },
		GetClientCertificate:   func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own(), nil },
		// Names, chains and dates are not checked, so a wrong clock disconnects no node.
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection pins the public key
		VerifyConnection: func(cs tls.ConnectionState) error {
			if len(cs.PeerCertificates) == 0 || !k.Trusts(p, cs.PeerCertificates[0]) {
				return ErrWrongSecret
			}
			return nil
		},
	}
}

// Trusts reports whether the key in a peer's certificate is derived from a secret that is in the keyring now.
func (k *Keyring) Trusts(p Plane, peer *x509.Certificate) bool {
	return slices.ContainsFunc(k.keysOf(p), func(key key) bool { return key.public.Equal(peer.PublicKey) })
}
