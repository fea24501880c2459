//go:build planted

package planted

import "os"

// The switches are described in off.go.
var (
	NoFence      = selected("nofence")
	BelowMark    = selected("belowmark")
	EarlyCut     = selected("earlycut")
	EarlyAck     = selected("earlyack")
	SentIsStored = selected("sentisstored")
	NoLease      = selected("nolease")
	TrustTail    = selected("trusttail")
)

func selected(bug string) bool { return os.Getenv("PLANTED_BUG") == bug }
