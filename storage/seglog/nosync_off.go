//go:build !planted_nosync

package seglog

// syncBatches is false only in builds with an injected bug, which prove that the crash tests can fail.
const syncBatches = true
