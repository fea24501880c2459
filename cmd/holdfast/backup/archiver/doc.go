// Package archiver implements "holdfast archive run". It reads a cluster through the admin routes of package shipping, and
// writes the objects of package chain. It keeps no local state: at its start it continues the newest chain.
//
// Each round asks for a cut, and stores the entries up to it (ship.go). The nodes keep the log that follows, within bounds
// (progress.go), and the cuts around each move (keptcuts.go). If a group's log does not continue, which is a break, the
// group continues from now, and no cut is restorable until the group has a new base. Bases are copied in the background
// (bases.go), and so are the checks and the pruning (upkeep.go, predecessors.go). Both report to the goroutine of Run, which
// owns all state except the monitor.
//
// # Checks
//
// Every minute, the archiver lists the objects that its newest moment needs, and reads those whose ETag or modification
// time it does not know. After its start, the archiver reads each object of its newest moment once, for up to 20 s of
// each minute. It also reads each new object once, unless the bucket's ETags are MD5 sums, which they are not with a KMS
// key.
//
// If the folder in a directory vanishes, as when its volume is unmounted, the archiver waits for the folder for one to
// two minutes, and then begins again in the empty directory.
//
// # Moves during an outage
//
// While the archiver is reading but more than a few seconds behind, a stream move slows down to 1 MiB/s. An archiver that
// has stored nothing for 15 s slows nothing down.
//
// Streams may move, and the number of groups may change, during an outage of the archiver. The leader of group 0 notes
// the positions of all groups before and after each such change, for up to 4 MiB, which covers about 3,000 changes with
// eight groups. If that leader fails within a second of a change, the outage up to that change can be a gap, which needs
// no new base. An emptied group is retired only once the archiver has its log, or has been forgotten.
package archiver
