//go:build !planted

package planted

const (
	// NoFence applies envelopes without checking their order.
	NoFence = false
	// BelowMark lets a replica vote although it is below its acknowledged high-water mark.
	BelowMark = false
	// EarlyCut compacts the log up to the applied index instead of the flushed index.
	EarlyCut = false
	// EarlyAck completes a proposal when only the leader has stored it.
	EarlyAck = false
	// SentIsStored counts entries as stored when they are sent, before the fsync.
	SentIsStored = false
	// NoLease lets a leader act without checking its lease.
	NoLease = false
	// TrustTail lets a replica that found its log unsealed vote without restrictions.
	TrustTail = false
)
