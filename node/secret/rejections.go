package secret

import (
	"errors"
	"maps"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
)

// A Reason says why a peer was rejected. It is a metric label.
type Reason string

// The reasons.
const (
	WrongSecret  Reason = "wrong_secret"  // the two sides have different secrets
	NoSecret     Reason = "no_secret"     // only one side has a secret
	OtherCluster Reason = "other_cluster" // the peer has another cluster id
	WrongNode    Reason = "wrong_node"    // the peer is not the node that was dialed
	Malformed    Reason = "malformed"     // garbage, or an oversized or truncated handshake
	Stalled      Reason = "stalled"       // the handshake did not finish in time
	Overloaded   Reason = "overloaded"    // dropped to admit a newer handshake
)

// causeAndRemedy returns the cause and the remedy, for the log.
func (r Reason) causeAndRemedy() (cause, remedy string) {
	const same = "give every node the same --cluster-secret-file or HOLDFAST_CLUSTER_SECRET"
	switch r {
	case WrongSecret:
		return "the peer has a different cluster secret", same
	case NoSecret:
		return "only one of this node and the peer has a cluster secret", same
	case OtherCluster:
		return "the peer belongs to another cluster", "check --join, --peers and --data-dir on both nodes"
	case WrongNode:
		return "the peer is not the expected node", "check --node-id and the advertised addresses on both nodes"
	case Stalled:
		return "the handshake timed out", "check the network and the load if the peer is a node"
	case Overloaded:
		return "too many handshakes are pending", "restrict the port to the nodes with a firewall"
	default:
		return "the peer sent an invalid handshake or packet", "check what connects to this port; it is for nodes only"
	}
}

// Classify returns the reason for a failed TLS handshake. It also recognizes errors that a library passed on
// as text.
func Classify(err error) Reason {
	has := func(s string) bool { return strings.Contains(err.Error(), s) }
	switch {
	case has(ErrWrongSecret.Error()), has("tls: bad certificate"):
		return WrongSecret
	case has("didn't provide a certificate"), has("tls: certificate required"), has("tls: insufficient security"):
		return NoSecret
	case errors.Is(err, os.ErrDeadlineExceeded), has("i/o timeout"):
		return Stalled
	}
	return Malformed
}

const (
	// maxSources bounds the sources that are remembered, and with that the log lines per forgetAfter.
	maxSources = 1024
	// forgetAfter is how long a source must be quiet before it is logged again.
	forgetAfter = time.Hour
	// maxDetail bounds text that may come from a peer.
	maxDetail = 256
)

// Rejections counts rejected peers by plane and reason, and logs the first rejection of each host for each
// plane and reason. It is safe for concurrent use.
type Rejections struct {
	log *zap.Logger

	mu      sync.Mutex
	counts  map[source]uint64    // by plane and reason, without host
	seen    map[source]time.Time // the latest rejection
	sweepAt time.Time            // when a full table is next searched for quiet sources
	full    bool                 // the full table was logged
}

type source struct {
	plane  Plane
	reason Reason
	host   string
}

// NewRejections returns a recorder that logs warnings to log.
func NewRejections(log *zap.Logger) *Rejections {
	return &Rejections{log: log, counts: make(map[source]uint64), seen: make(map[source]time.Time)}
}

// Record notes one rejection, by this node or of this node. addr is the peer's host or host:port; detail may
// be nil.
func (r *Rejections) Record(p Plane, reason Reason, addr string, detail error) {
	if !r.countRejection(source{p, reason, clipDetail(hostOf(addr))}) {
		return
	}
	if detail != nil {
		detail = errors.New(clipDetail(detail.Error()))
	}
	cause, remedy := reason.causeAndRemedy()
	r.log.Warn("peer rejected: "+cause, zap.String("plane", string(p)), zap.String("reason", string(reason)),
		zap.String("peer", clipDetail(addr)), zap.String("remedy", remedy), zap.Error(detail))
}

func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

func clipDetail(s string) string { return strings.Clone(s[:min(len(s), maxDetail)]) }

// countRejection counts a rejection and reports whether to log it.
func (r *Rejections) countRejection(s source) bool {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[source{plane: s.plane, reason: s.reason}]++
	last, known := r.seen[s]
	if !known && !r.makeSpace(now) {
		return false
	}
	r.seen[s] = now
	return !known || now.Sub(last) > forgetAfter
}

// makeSpace reports whether another source fits into the table. r.mu is held.
func (r *Rejections) makeSpace(now time.Time) bool {
	if len(r.seen) >= maxSources && now.After(r.sweepAt) {
		r.sweepAt = now.Add(time.Minute)
		maps.DeleteFunc(r.seen, func(_ source, last time.Time) bool { return now.Sub(last) > forgetAfter })
	}
	full := len(r.seen) >= maxSources
	if full && !r.full {
		r.log.Warn("too many sources were rejected; further ones are counted but not logged")
	}
	r.full = full
	return !full
}

// Count returns the number of rejections with a plane and a reason.
func (r *Rejections) Count(p Plane, reason Reason) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counts[source{plane: p, reason: reason}]
}

// Each calls f with the count of every plane and reason, including those that are zero.
func (r *Rejections) Each(f func(Plane, Reason, uint64)) {
	for _, p := range allPlanes() {
		for _, reason := range []Reason{WrongSecret, NoSecret, OtherCluster, WrongNode, Malformed, Stalled, Overloaded} {
			f(p, reason, r.Count(p, reason))
		}
	}
}
