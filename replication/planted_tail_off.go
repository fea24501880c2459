//go:build !planted_trusttail

package replication

// plantedTrustTail is an injected bug: a replica that found its log unsealed votes without restrictions.
const plantedTrustTail = false
