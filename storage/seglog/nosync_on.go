//go:build planted_nosync

package seglog

// syncBatches injects a bug: batches are reported as durable without a sync. The crash tests must detect it.
const syncBatches = false
