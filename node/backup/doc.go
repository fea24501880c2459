// Package backup makes backups of a running cluster, and restores them into new data directories.
//
// # Backup
//
// A Source asks one holder of each stream group, itself if possible, for a checkpoint with everything that was acknowledged.
// It then reads the checkpoints page by page over the Raft port, and writes their rows in the format of
// node/backup/archive. A holder keeps the replica's files until then, and drops the checkpoint if the source goes silent or
// the deleted data in those files makes its disk run low.
//
// The archive has one copy of each stream and nothing of a move in progress. A stream that moves during the capture comes
// from whichever group has it whole; if neither does, its new group is captured again (owners.go).
//
// # Continuous archive
//
// A Source also serves "holdfast archive run": cuts (cut.go), pages of the log, and bases, which are unfiltered checkpoints
// (ship.go). The leader of group 0 keeps the cuts that an absent archiver would miss (keptcuts.go). WriteStates turns the
// states that an export has replayed into a backup, with the code of a Capture.
//
// # Restore
//
// Restore builds the first node of a new cluster, or one of several that each hold a Part. Part 1 has the metadata group.
// The node of any other part joins like an empty one. Its Joiner then claims the part in group 0, moves the replicas into
// place and writes their placement rows. The cluster opens when cluster.View.RestoreObstacle finds nothing.
package backup
