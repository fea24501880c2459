//go:build !planted

package move

// The switches of the bugs that `make planted` injects, to prove that the crash tests can fail.
const (
	// plantedLostChanges drops the changes that were committed while the streams were being frozen.
	plantedLostChanges = false
	// plantedNoAbort lets a leader that finds a marker follow the directory without aborting the move first.
	plantedNoAbort = false
	// plantedOldDirectory lets a leader follow a directory from before its group's last move.
	plantedOldDirectory = false
)
