//go:build planted

package move

import "os"

// The switches are described in planted_off.go.
var (
	plantedLostChanges  = os.Getenv("PLANTED_BUG") == "lostchanges"
	plantedNoAbort      = os.Getenv("PLANTED_BUG") == "noabort"
	plantedOldDirectory = os.Getenv("PLANTED_BUG") == "olddirectory"
)
