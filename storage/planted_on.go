//go:build planted_noflush

package storage

// plantedNoFlush injects a bug if it is true: PublishLocal skips the flush that makes the state durable. The crash tests
// must detect it.
const plantedNoFlush = true
