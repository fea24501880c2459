// Package backup makes backups of a running cluster, and restores them into a new data directory.
//
// A Source waits until this node's replicas hold everything that was acknowledged, takes a checkpoint of each, and writes
// their rows in the format of cmd/internal/archive. Restore builds the first node of a new cluster from such an archive.
package backup
