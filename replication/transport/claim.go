package transport

// A Claim is a dial for this node's ID by a member of a cluster that this node does not belong to. It shows that the other
// cluster takes this address for that of its own node, as it does after that node has lost its data directory.
type Claim struct{ Node, Cluster string }

// claimsNothing is the request ID of a handshake from a node with Config.ClaimsNothing. Other handshakes have 0.
const claimsNothing = 1

// Claim returns the latest claim since the start. The dialer has passed Config.Secure.
func (t *Transport) Claim() (Claim, bool) {
	claim := t.claim.Load()
	if claim == nil {
		return Claim{}, false
	}
	return *claim, true
}

// noteClaim records a valid handshake if it is a claim.
func (t *Transport) noteClaim(hs *handshake, ownCluster string) {
	if hs.cluster != "" && hs.cluster != ownCluster && hs.to == t.cfg.NodeID && hs.from != hs.to {
		t.claim.Store(&Claim{Node: hs.from, Cluster: hs.cluster})
	}
}
