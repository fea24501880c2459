// Package slowdisk notices that a node's disk has become slow, and that it has recovered.
//
// A Meter receives the duration of every sync of the node's logs. The disk is slow once syncs of 250 ms or more have
// taken 6 of the last 20 seconds. One sync counts for at most 2 s, and concurrent syncs count once, so a single pause is
// never enough. For example, syncs of 1 s make the disk slow after 6 s, and syncs of 4 s after 12 s.
//
// A node that has transferred its groups may have nothing left to write. After a long sync, the Meter therefore syncs a
// small file of its own in each second without another sync, until the last 20 seconds have had no long one.
package slowdisk
