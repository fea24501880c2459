package node

import (
	"crypto/sha256"
	"crypto/tls"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/secret"
)

// security is the state behind the authentication of other nodes and of admin requests.
type security struct {
	token       atomic.Pointer[[sha256.Size]byte] // digest of the admin token; nil without one
	certificate atomic.Pointer[tls.Certificate]   // of the admin listener; nil without TLS
	reloading   sync.Mutex
}

func (n *Node) collectRejections(e emitter) {
	n.auth.Rejections.Each(func(p secret.Plane, reason secret.Reason, count uint64) {
		e.of("plane", string(p), "reason", string(reason)).counter("peer_rejections_total",
			"Connections and packets between nodes that failed authentication or the handshake.", float64(count))
	})
}
