package accounts

import (
	"cmp"
	"crypto/sha256"
)

// ShortAckPrefix is the start of ack subjects without a domain and an account hash.
const ShortAckPrefix = "$JS.ACK."

// ackScope is what the ack subjects of an account hold before the stream name: a domain and an account hash, which
// keep them apart from those of a JetStream server behind a leafnode link. The zero value is the short form.
type ackScope struct{ domain, hash string }

// The values that are hashed with the account's name if there is no domain. A JetStream account of the same name would
// otherwise listen on the same subjects, and so would the Holdfast clusters at the two ends of a link.
const (
	leafSalt = "holdfast/"
	hubSalt  = "holdfast-hub/"
)

// newAckScope returns the long form. With a domain it is JetStream's own, so permissions written for that fit.
func newAckScope(domain, salt, account string) ackScope {
	const digits, length = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz", 8
	if domain == "" {
		account = salt + account
	}
	sum := sha256.Sum256([]byte(account))
	hash := sum[:length]
	for i, b := range hash {
		hash[i] = digits[int(b)%len(digits)]
	}
	return ackScope{domain, string(hash)}
}

// prefix returns the start of ack subjects, up to the stream name.
func (s ackScope) prefix() string {
	if s.hash == "" {
		return ShortAckPrefix
	}
	return ShortAckPrefix + cmp.Or(s.domain, "_") + "." + s.hash + "."
}

// acks returns the form of ack subject that this node sends and subscribes to.
func (a *Account) acks() ackScope {
	switch {
	case !a.LongAcks:
		return ackScope{}
	case a.Uplink:
		return a.leafAcks
	}
	return a.hubAcks
}

// AckScope implements consumer.Sender.
func (a *Account) AckScope() (domain, hash string) {
	s := a.acks()
	return s.domain, s.hash
}

// AckPrefix returns the start of the ack subjects that this node sends and subscribes to, up to the stream name.
func (a *Account) AckPrefix() string { return a.acks().prefix() }

// AckPrefixes returns every form of AckPrefix. Another node may use another form during a change of the configuration.
func (a *Account) AckPrefixes() []string {
	return []string{ShortAckPrefix, a.leafAcks.prefix(), a.hubAcks.prefix()}
}
