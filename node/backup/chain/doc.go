// Package chain is the format of a continuous archive, and reads and writes its objects. Package archiver fills an archive.
//
// A base has all rows of one group. A segment has the entries that all groups have applied since the segment before it, its
// parent, and names each group's newest base. Objects never change, so two archivers merely fork the chain of segments, and
// need no lock. A Catalog finds the chains in a listing, a Plan says how to reach a moment, and Plan.Replay does that.
//
// # Format, version 1
//
//	CLUSTER/v1/log/TIME-ID-PARENT-FLAGS             a segment
//	CLUSTER/v1/base/TIME-FROM-GROUP-RANDOM-NUMBER   a part of a base, numbered from 0; the last one ends with "-end"
//	CLUSTER/replaces                                the ID of the cluster that it has replaced (replaced.go), as text
//
// TIME is the end of a cut in UTC, as in 20270104T120000.000Z, rounded up. It can go back along a chain: after the repair
// of a cluster's clock (repair.go), or because release 0.8.0 took it from one node's wall clock (walldated.go).
//
// An ID is the first 12 bytes of the SHA-256 of a segment's object, in hexadecimal. PARENT is "0" at the start of a chain.
// FROM is the ID of a segment that was stored before the base was taken, so the entries that the base lacks are in later
// segments. FLAGS is "f" and any of:
//
//	r  restorable: every group has a base, and its entries up to the cut
//	c  continues: no break or change of groups lies between the parent and this segment
//	l  leaderless: a group had no leader, and keeps its earlier position
//
// An object is "HFAR", the version as a big-endian u32, and one zstd frame with a checksum. Package shipping defines the
// fields in that frame. A segment has a field with a Segment as JSON, and then one field of entries per group, by ascending
// number. The parts of a base, joined, are a reply of POST /archive/base, and each part ends with a whole field.
//
// Other objects are ignored and never deleted. A folder of a later version makes the cluster's archive unreadable.
package chain
