package transport

import "github.com/hashicorp/raft"

// Hello describes a replica. It is sent on each connection before any other frame of its group.
type Hello struct {
	Term      uint64 // current term
	LastIndex uint64 // of the log or the snapshot, whichever is later
	LastTerm  uint64
	// TruncTerm is the term of the newest suffix truncation record of the log; 0 = none.
	TruncTerm uint64
	// Beat holds the replica's clocks and marks.
	Beat Beat
}

// Beat holds the clocks and marks that a leader repeats in its append frames. A reply carries only the follower's wall
// clock.
type Beat struct {
	// Clock is the running cluster clock, nanoseconds since 1970; 0 = none runs.
	Clock int64
	// AgeWait is for how many more nanoseconds nothing may be deleted by age.
	AgeWait int64
	// Wall is the wall clock, nanoseconds since 1970.
	Wall int64
	// Marks is the vector of marks, opaque here.
	Marks []byte
}

// HelloSource is a group's side of hellos and beats. The methods are called from
// goroutines of the transport, several at once; they must not block and must not
// close the group's transport.
type HelloSource interface {
	// LocalHello returns this replica's current Hello.
	LocalHello() Hello
	// CheckHello checks a peer's hello. After an error, all frames of the group on that connection are rejected. If the
	// error wraps ErrBelow (either replica is below its mark), the peer still gets this replica's hello, so that it
	// reaches the same result. The source may retain the Marks.
	CheckHello(peer raft.ServerAddress, h Hello) error
	// LocalBeat returns the Beat for an append frame or its reply.
	LocalBeat() Beat
	// ObserveBeat receives the beat of an append that this replica's Raft accepted, with leading set, or that of a
	// follower's reply.
	ObserveBeat(peer raft.ServerAddress, leading bool, b Beat)
	// ObserveMatch is called on the leader when a peer has acknowledged an append that is not a heartbeat. The peer has
	// fsynced the log of term up to index.
	ObserveMatch(peer raft.ServerAddress, term, index uint64)
}

// noSource is the default HelloSource: it sends empty hellos and accepts all.
type noSource struct{}

func (noSource) LocalHello() Hello                          { return Hello{} }
func (noSource) CheckHello(raft.ServerAddress, Hello) error { return nil }
func (noSource) LocalBeat() Beat                            { return Beat{} }
func (noSource) ObserveBeat(raft.ServerAddress, bool, Beat) {}

func (noSource) ObserveMatch(raft.ServerAddress, uint64, uint64) {}
