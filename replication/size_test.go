package replication

import "os"

// fullSize reports whether the sweeps run every case (`make soak`) or a fixed sample (`make test-all`).
var fullSize = os.Getenv("SOAK") == "1"

// inSample reports whether case i of a sweep runs: all do at full size, otherwise one in n.
func inSample(i, n int) bool { return fullSize || i%n == 0 }
