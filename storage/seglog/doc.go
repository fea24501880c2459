// Package seglog is a durable log of indexed entries in segment files. It also stores the current term, the vote and
// the term of the latest truncation, which must stay consistent with the entries. It serves one Raft group, but does
// not depend on Raft. A log owns one directory of a vfs.FS, and the caller ensures that only one process uses it.
//
// # Main paths
//
// Append (write.go) validates the entries, encodes them as one batch (record.go), writes and syncs it at the end of the
// active segment, and only then updates the in-memory state (state.go) that readers see. If the batch does not fit,
// Append takes a prepared segment from the pool (pool.go). Votes and truncations (vote.go, truncate.go) are written in
// the same way, as control records. Get (read.go) reads from the in-memory tail (tail.go) or from a segment.
//
// Open (log.go) rebuilds the state by replaying all live segments (replay.go), which scan.go verifies batch by batch.
// Check, Dump and Salvage replay them for offline tools.
//
// Segment files are reused. Each use of a file has a random use ID, which distinguishes its batches from older bytes. The
// chain value is the running checksum within a segment. A seal marks the last batch as complete; see "Seals".
//
// # Guarantees
//
//   - Append, SetVote, SetTerm, TruncateSuffix, TruncatePrefix and Reset return nil only after an fsync. After a crash
//     the log holds every acknowledged entry, in order, and no truncated one.
//   - An append within one segment is one write and one data sync, and survives a crash whole or not at all. An
//     unacknowledged append may survive; if it spans segments, possibly only up to a segment boundary.
//   - ErrNoSpace leaves the log unchanged and usable, because space for segments is allocated before any write. The
//     last 1/16 of a segment, at most 64 KiB, is reserved for votes and truncations, so these succeed on a full disk.
//   - After a failed write or sync the log returns ErrFailed forever, and the process must stop.
//   - Open, Check and Get report corrupt or missing bytes that were once durable as a *DamageError. Such bytes are
//     never returned or truncated, except in the last unsealed batch; see "Torn or corrupt".
//
// Salvage reads a corrupt log without changing it. It reads each segment up to its first corruption, and marks the
// entries that come after one.
//
// # Files
//
//	SEGMENTS                   the live segments, oldest first; replaced by temporary file, sync, rename,
//	                           sync of the directory
//	<20 decimal digits>.seg    a segment; live if listed, else a spare or one that is ready for use
//	*.tmp                      unfinished; removed by Open
//
// Numbers are little-endian and checksums are CRC32C. In every format version each file starts with the same 16 bytes,
// which distinguish a future version (ErrVersion) from a flipped bit:
//
//	offset  bytes  preamble
//	     0      8  magic: "HFSEGLOG" (segment), "HFSEGLST" (list)
//	     8      4  format version, 1
//	    12      4  checksum of the 12 bytes before
//
//	offset  bytes  segment header
//	    16      8  segment number, also in the name; rises with every use of a file
//	    24      8  use id: random, new with every use of a file
//	    32      8  size of the file
//	    40     20  zero
//	    60      4  checksum of the 60 bytes before
//
//	offset  bytes  list
//	    16      4  number of segments, n > 0
//	    20      4  zero
//	    24   32·n  per segment: number (8), use id (8), end (8), chain value at end (4), zero (4)
//	24+32·n     4  checksum of all before
//
// A listed segment's end is the offset after its batches. For the last segment it is a lower bound: the durable end
// when the list was written.
//
// # Batches and records
//
// A batch is the data that one call wrote and synced. Batches start at offset 64 of a segment, each at a multiple of 8.
// Each checksum starts from the previous one, and the first from the checksum of the use id, so bytes from an earlier
// use of the file never continue the chain.
//
//	offset  bytes  batch header
//	     0      8  use id of the segment
//	     8      4  offset of this header in the file
//	    12      4  length of the records that follow, without padding
//	    16      4  number of records, > 0
//	    20      1  kind: 1 records, 2 seal
//	    21      3  zero
//	    24      4  chain value before the batch
//	    28      4  checksum of the 28 bytes before, started from the chain value before the batch
//
//	offset  bytes  record
//	     0      4  length n of the body
//	     4      1  kind
//	     5      1  entry type, else 0
//	     6      2  length of Ext in an entry, else 0
//	     8      n  body
//	   8+n      4  checksum of all before, started from the previous record's (the first: from the header's)
//
// The checksum of a batch's last record is the next chain value. Each checksum directly precedes the next record, so
// one read can verify a single entry.
//
//	kind  record           body
//	   1  entry            index (8), term (8), time in ns (8), Ext, Data
//	   2  head             first and last index, last term, current term, voted term, truncation term
//	                       (8 each), length of candidate and of payload (2 each), candidate, payload
//	   3  vote             current term (8), voted term (8), candidate
//	   4  truncate-suffix  first dropped index (8), current term (8)
//	   5  truncate-prefix  first kept index (8)
//	   6  reset            current term (8)
//	   7  payload          the caller's bytes; the only record of a seal
//
// The first record of a segment, and no other, is a head, which summarizes all earlier segments. An earlier one is released
// only after a later head is durable. A replay starts from the oldest head and checks the later ones.
//
// # Truncation
//
// Files are append-only, and a truncation is a record. After a suffix truncation, new entries reuse the dropped indexes
// in the active segment. After a prefix truncation, leading segments without live entries leave the list. Once that is
// durable, they become spares or are removed.
//
// # Rotation and reuse
//
// The next segment is prepared when the active one is half full, on the log's goroutine or, with Config.SyncPrepare, in
// the call that needs it:
//
//   - A new file is filled with zeros (zero.go) under a temporary name. Then: header, sync, rename, sync of the directory.
//     While batches are large, its blocks are only reserved, if the file system can do that.
//   - A spare keeps its old bytes, which the new use id invalidates: rename, header, data sync, sync of the directory.
//     A crash may leave both names. The number in the header identifies the right one; the other is removed, never
//     written.
//
// A segment enters the list before its first batch is written. A listed segment that is missing, short or without a
// header is therefore corruption, and so is a newer, unlisted segment that holds a batch.
//
// # Seals
//
// A seal is an unsynced batch after the last one, which proves that the earlier batches were durable. It is written
// after Config.SealAfter of idleness, by Seal, and by Close, which does sync. The next batch overwrites it. A seal
// carries the caller's payload. On a busy log a changed payload is added to a batch instead, at most every 50 ms, and
// each head repeats it. Payloads are not guaranteed to be durable.
//
// # Torn or corrupt
//
// A batch is written only after the previous one was synced, so any later batch proves that an invalid one was once
// valid. An invalid batch is corruption if:
//
//   - it is not in the last listed segment, or lies before the end that the list records;
//   - a valid batch header or seal, with this use id and its own offset, follows it at any multiple of 8; or
//   - its header is valid but continues another chain value.
//
// Otherwise it is a torn write: the log ends before it, Recovery reports it, and the next batch overwrites it.
//
// Three faults look the same as a torn write: corruption of the last batch before a seal or another batch reaches the
// disk, the loss of the last batch with everything after it, and an older copy of only the last segment. Other replicas
// detect these, because they record the highest index that this one has acknowledged. The first two leave the log
// unsealed. With Config.AwaitConfirm it stays unsealed, even through Close, until the caller has compared its end with
// other replicas and calls Confirm. The missing seal thus records the possible loss without a write or disk space.
//
// A sector that holds the end of one batch and the start of the next is written twice. Like any log without sector
// padding, this one needs a disk that does not lose bytes while it rewrites them unchanged.
package seglog
