package shipping

import "time"

// HealthyAge is the greatest age of the newest restorable moment at which an archive counts as up to date.
const HealthyAge = time.Minute

// Progress is what an archiver has stored. The cluster keeps the log that follows.
type Progress struct {
	// Archiver identifies the archive. It is the same after a restart, and has IDLength hexadecimal digits.
	Archiver string `json:"archiver"`
	// Stored is the last stored entry of each group.
	Stored map[uint32]uint64 `json:"stored"`
	// Behind is set while the archiver does not keep up with the cluster. Stream moves then slow down.
	Behind bool `json:"behind,omitempty"`
}

// IDLength is the length of Progress.Archiver.
const IDLength = 16
