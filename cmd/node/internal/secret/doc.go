// Package secret derives the keys that protect traffic between nodes from the cluster secret.
//
// A [Keyring] holds one secret, or two during a rotation: the first is used and both are accepted. HKDF
// derives a separate key from each secret for each [Plane], so a connection to one port cannot be relayed to
// another. The Raft and route keys are Ed25519 seeds for mutual TLS 1.3; the gossip key is an AES-256 key.
//
// [Rejections] counts the connections and packets that fail these checks and logs each source once.
//
// No error, log line or formatted value of this package contains a secret or a key.
package secret
