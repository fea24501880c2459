package migrate

import (
	"encoding/base64"
	"fmt"
)

// A server closes a leafnode connection that brings a message above its max_payload, and the reply to a get is a third
// larger than the stored message. So reading a large message through a leafnode disturbs the source's other clients.

// inOtherDomain reports whether JetStream is certainly behind a leafnode connection.
func (s *server) inOtherDomain() bool {
	return s.domain != "" && s.domain != s.nc.Session().ConnectedDomain()
}

// mayBeBehindLeafnode also covers a connection to a server without JetStream.
func (s *server) mayBeBehindLeafnode() bool {
	enabled, _ := s.nc.Session().ConnectedServerJetStream()
	return !enabled || s.inOtherDomain()
}

// largestOverLeafnode returns about how many bytes a message may have whose get crosses a leafnode connection.
func (s *server) largestOverLeafnode() uint64 {
	return uint64(base64.StdEncoding.DecodedLen(max(int(s.nc.MaxPayload())-requestOverhead, 0)))
}

func (s *server) leafnodeHazard() string {
	direct := "a server that has JetStream"
	if s.inOtherDomain() {
		direct = "a server of the domain " + s.domain
	}
	return fmt.Sprintf("reading a message of over %d bytes through a leafnode closes that link (max_payload); "+
		"connect %s to %s", s.largestOverLeafnode(), s.flag, direct)
}

// checkLeafnode reports a stream whose messages may be too large to read. JetStream reports only their total size.
func (r *run) checkLeafnode(s *stream) {
	largest := r.from.largestOverLeafnode()
	switch limit := s.config.MaxMsgSize; {
	case !r.from.mayBeBehindLeafnode(), s.state.Bytes <= largest:
	case r.from.inOtherDomain() && s.state.Bytes/max(s.state.Msgs, 1) > largest+requestOverhead:
		s.addProblem("its messages are too large: %s", r.from.leafnodeHazard())
	case limit <= 0 || uint64(limit) > largest:
		s.addNote("%s if it has such messages", r.from.leafnodeHazard())
	}
}
