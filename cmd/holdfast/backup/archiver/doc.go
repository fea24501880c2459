// Package archiver implements "holdfast archive run". It reads a cluster through the admin routes of package shipping, and
// writes the objects of package chain. It keeps no local state: at its start it continues the newest chain.
//
// Each round asks for a cut, and stores the entries up to it (ship.go). The nodes keep the log that follows, within bounds
// (progress.go), and the cuts around each move (keptcuts.go). If a group's log does not continue, which is a break, the
// group continues from now, and no cut is restorable until the group has a new base. Bases are copied in the background
// (bases.go), and so are the checks and the pruning (upkeep.go, predecessors.go). Both report to the goroutine of Run, which
// owns all state except the monitor.
package archiver
