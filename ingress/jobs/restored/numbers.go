package restored

// FirstRenumbered is below every Numbers.JobOffset, and above any sequence that a queue assigns.
const FirstRenumbered = 1 << 50

// Numbers translates the sequences of a replaced queue into those of the restored queue. A queue that was declared again
// has reused the sequences of the backup, so its records and dead letters need other ones.
type Numbers struct {
	// Shared is the last sequence that means the same job in both queues. The later ones rise by JobOffset.
	Shared, JobOffset uint64
	// LetterOffset is added to the sequences of the dead-letter stream.
	LetterOffset uint64
}

// Job translates the sequence of a job, which may be 0.
func (n Numbers) Job(seq uint64) uint64 {
	if seq <= n.Shared || seq >= FirstRenumbered {
		return seq
	}
	return seq + n.JobOffset
}

// Letter translates the sequence of a dead letter, which may be 0.
func (n Numbers) Letter(seq uint64) uint64 {
	if seq == 0 {
		return 0
	}
	return seq + n.LetterOffset
}
