// Package ledger publishes numbered messages under faults, and checks that each acknowledged one is stored exactly once.
//
// A [Ledger] records every publish and delivery. [Ledger.CheckDeliveries] compares the acknowledgements with what workers
// received, and [Ledger.CheckStream] with what a stream holds. `make planted` requires both to notice a log that does not
// sync. The checkers of testenv/jepsen and testenv/chaos share no code with this package.
package ledger
