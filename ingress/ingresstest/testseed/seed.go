package testseed

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Pick returns and logs the seed for a test: the variable SEED if it is set, a random seed with SOAK=1, and
// otherwise 1.
func Pick(tb testing.TB) uint64 {
	tb.Helper()
	seed := uint64(1)
	if text := os.Getenv("SEED"); text != "" {
		var err error
		seed, err = strconv.ParseUint(text, 10, 64)
		if err != nil {
			tb.Fatalf("SEED=%q is not a number", text)
		}
	} else if os.Getenv("SOAK") == "1" {
		seed = rand.Uint64N(1 << 48)
	}
	tb.Logf("replay with SEED=%d", seed)
	return seed
}
