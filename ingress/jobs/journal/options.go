package journal

// maxVersion is the highest version of a workflow.
const maxVersion = 1_000_000

func checkVersion(version uint32) (rejection string) {
	if version > maxVersion {
		return badJournal(`invalid "version" %d: use 0 to %d`, version, maxVersion)
	}
	return ""
}

// checkOption checks an option that has one value besides its default.
func checkOption(name, value, valid string) (rejection string) {
	if value != "" && value != valid {
		return badJournal("invalid %q %.64q: use %q, or leave it out", name, value, valid)
	}
	return ""
}

// Version returns the version of the code that a job needs, which is 0 unless it has saved another.
func (s *Store) Version(seq uint64) int { return int(s.readHead(seq).version) }

// SetVersion is called after the Append of a job's first entries.
func (s *Store) SetVersion(seq uint64, version uint32) {
	if version != 0 {
		h := s.readHead(seq)
		h.version = uint64(version)
		s.putHead(seq, &h)
	}
}

// CancelsChildren reports whether the descendants of a job end with it.
func (s *Store) CancelsChildren(seq uint64) bool {
	return s.readHead(seq).flags&flagCancelsChildren != 0
}

// MarkDigest is called for a stored job that has got the message of a publish. No replacement ends the job from now on.
func (s *Store) MarkDigest(seq uint64) {
	if h := s.readHead(seq); h.flags&flagDigest == 0 {
		h.flags |= flagDigest | flagFinishes
		s.putHead(seq, &h)
	}
}

// IsDigest reports whether MarkDigest was called for a job, which must then not be done while it has unread messages.
func (s *Store) IsDigest(seq uint64) bool { return s.readHead(seq).flags&flagDigest != 0 }

// RestartForUnread is Restart with the same arguments, for a job that would end with unread messages.
func (s *Store) RestartForUnread(seq uint64, version uint32, now int64) {
	h := s.readHead(seq)
	h.flags |= flagUnreadRound
	s.beginRound(seq, &h, version, now)
}

// IgnoredUnread reports whether a job has taken no message since its last RestartForUnread.
func (s *Store) IgnoredUnread(seq uint64) bool { return s.readHead(seq).flags&flagUnreadRound != 0 }
