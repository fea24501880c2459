package integration

import "os"

// fullSize reports whether the long tests run, and the others at their full size (`make soak`).
var fullSize = os.Getenv("SOAK") == "1"
