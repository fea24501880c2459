// Package disk keeps a node from filling its disk. It watches the free space of the data directory, reports when the
// node must reject new data, and holds a reserve for the work that must continue. The owner calls Run, which ends with
// its context.
//
// # Rules
//
// Usable space is the free space minus the bytes missing from the ballast.
//
//	usable < MinFree                            reject, and do not create the ballast
//	while rejecting: usable ≥ MinFree + margin  accept again; margin = MinFree/8, at least MinMargin
//	a write fails with ENOSPC or EDQUOT         remove the ballast, reject, retry the write
//	accepting, and the ballast is incomplete    create it in the background
//
// After a full disk, publishes therefore resume only when the ballast fits too. With MinFree 0 and no ballast, nothing
// is rejected before a write fails.
//
// Rejecting is the job of the code that admits new data. Acks, deletes, votes, flushes, compactions and replication
// from another leader continue: they need little space, and they free more.
//
// # Ballast
//
// The file BALLAST holds Config.Ballast incompressible bytes and no data. A write that finds the disk full waits until
// the file is removed, and is retried once (vfs.OnDiskFull). That matters most for Pebble's MANIFEST, where a failed
// write ends the process.
//
// Pebble retries a failed flush immediately and forever, so FS delays a new table until RetryAfter has passed since a
// failed one.
//
// # How space is reclaimed
//
// A busy group keeps 256 to 384 MiB of log, so that a node that was briefly away needs no snapshot. On a disk below 3 GiB
// per group, it keeps 64 to 96 MiB. It keeps more for an archiver that is behind. Deleted messages free their space as
// Pebble compacts, and sooner in three cases:
//
//   - A group whose log has grown by less than 1 MiB/s for 30 s compacts the tables that are more than half empty. With
//     less than 64 MiB of state, it also shrinks its log to 16 MiB or 64 entries, in segment files of 64 MiB (16 MiB on a
//     small disk).
//   - With less than 512 MiB above the reserve, every group compacts those tables every 2 s, so that histories give way
//     before publishes are rejected.
//   - When space is low, every group does both every 10 s.
package disk
