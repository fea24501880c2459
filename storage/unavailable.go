package storage

// Unavailable returns a store without a state, as a placeholder for a quarantined one. Its reads and commits return an
// error that wraps reason.
func Unavailable(reason error) *Store {
	s := &Store{unavailable: reason, failedSignal: make(chan struct{}), interrupt: make(chan struct{})}
	s.cfg.applyDefaults()
	s.fs, s.log = s.cfg.FS, s.cfg.Logger
	return s
}
