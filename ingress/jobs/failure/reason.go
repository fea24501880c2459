package failure

// SetReason changes the Reason that the failure job of a failed job gets. It follows Add.
func (s *Store) SetReason(failed uint64, reason string) {
	seq := s.FailureSeq(failed)
	if r := s.Record(seq); r != nil {
		r.Reason = reason
		s.putRecord(seq, r, s.checkpointBlob(seq).Get())
	}
}
