// Package secret derives the keys that protect traffic between nodes from the cluster secret.
//
// A [Keyring] holds one secret, or two during a rotation: the first is used and both are accepted. HKDF
// derives a separate key from each secret for each [Plane], so a connection to one port cannot be relayed to
// another. Every plane has an Ed25519 key for mutual TLS 1.3, and gossip also has an AES-256 key for its packets.
//
// A [Guard] runs the handshakes of one port, bounds the pending ones and closes connections of a removed secret.
// [Rejections] counts the connections and packets that fail these checks and logs each source once.
//
// No error, log line or formatted value of this package contains a secret or a key.
package secret
