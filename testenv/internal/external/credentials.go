package external

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
)

// Certificate is a self-signed certificate for 127.0.0.1, and so its own authority.
type Certificate struct {
	// Cert and Key are in PEM form.
	Cert, Key []byte
}

// NewCertificate returns a new Certificate.
func NewCertificate() (Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Certificate{}, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true,
	}
	cert, certErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)
	return Certificate{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
	}, errors.Join(certErr, keyErr)
}

// operatorConfig does what the guide's nsc commands do, sets the paths of the credentials, and returns the servers' part.
func (c *Cluster) operatorConfig(t *testing.T) string {
	t.Helper()
	must := func(text string, err error) string {
		t.Helper()
		check(t, err)
		return text
	}
	newKey := func(prefix nkeys.PrefixByte) (nkeys.KeyPair, string) {
		key, err := nkeys.CreatePair(prefix)
		check(t, err)
		return key, must(key.PublicKey())
	}
	operator, operatorID := newKey(nkeys.PrefixByteOperator)
	account, accountID := newKey(nkeys.PrefixByteAccount)
	_, systemID := newKey(nkeys.PrefixByteAccount)
	claims := jwt.NewAccountClaims(accountID)
	claims.Limits.LeafNodeConn = 3
	claims.AddMapping("$JS.API.>", jwt.WeightedMapping{Subject: "$JS.holdfast.API.>"})
	claims.AddMapping("$KV.>", jwt.WeightedMapping{Subject: "$JS.holdfast.API.$KV.>"})
	user := func(connectionType string, validFor time.Duration) string {
		key, id := newKey(nkeys.PrefixByteUser)
		claims := jwt.NewUserClaims(id)
		claims.Expires = time.Now().Add(validFor).Unix()
		claims.AllowedConnectionTypes.Add(connectionType)
		seed, err := key.Seed()
		check(t, err)
		creds, err := jwt.FormatUserConfig(must(claims.Encode(account)), seed)
		check(t, err)
		return string(creds)
	}
	c.IssueCreds = func(validFor time.Duration) string { return user(jwt.ConnectionTypeStandard, validFor) }
	c.LeafCreds = c.write(t, "holdfast.creds", user(jwt.ConnectionTypeLeafnode, 24*time.Hour))
	c.AppCreds = c.write(t, "app.creds", c.IssueCreds(24*time.Hour))
	return fmt.Sprintf("operator: %q\nsystem_account: %s\nresolver: MEMORY\nresolver_preload { %s: %q, %s: %q }\n",
		must(jwt.NewOperatorClaims(operatorID).Encode(operator)), systemID,
		accountID, must(claims.Encode(operator)), systemID, must(jwt.NewAccountClaims(systemID).Encode(operator)))
}
