// Package storage holds the state of a Raft group in a Pebble database: messages and their indexes, streams, consumers
// and metadata rows. The databases of a process share caches. It is the only package that opens Pebble, and it knows
// neither Raft nor NATS: an entry is an index and a term, and a configuration is opaque bytes. All its goroutines have
// exited when Close returns.
//
// # From a committed entry into Pebble
//
// The state machine (replication/fsm) decodes the commands of committed Raft entries into calls on a Batch:
//
//  1. Each message of a StoreBatch command becomes Batch.PutMessage (batch_rows.go), which adds a message row and a
//     subject row. A due time adds PutDue. A message ID adds PutDedup, but from feature level 5 on, IDs arrive in a
//     MessageIDs command instead.
//  2. A DeleteBatch command becomes DeleteMessage for single messages, DeleteMessages for ranges, and DeleteSubject,
//     DeleteDedup and DeleteDue for their index rows.
//  3. These methods only encode a key (keys.go) and append an operation to the batch, in memory (batch.go).
//  4. After the last entry that Raft delivered together, the state machine calls SetApplied and Commit (commit.go).
//     Commit adds the "applied" row, and waits if Pebble is too far behind (backpressure.go).
//  5. handle.applyBatch has Batch.writeTo (batch_write.go) sort the operations and drop the superseded ones, and applies
//     the result to Pebble's memtable as one atomic batch. Readers (reader.go, reader_message.go) see it from then on.
//
// Commit does not sync, because the Raft log is the only write-ahead log. Pebble flushes whole batches in order, so
// after a crash the state is exactly that of the earlier index in "applied", and the log replays the rest.
// DurableApplied is the last index that a crash cannot lose; the log must not be compacted beyond it.
//
// Followers use CommitDeferred, which merges consecutive batches in memory until they are large or the state is read.
// docs/contributing/architecture.md explains this, and how tables are split (spans.go) and compactions paused (pause.go).
//
// # Terms
//
//   - The active database is the one that serves reads and commits. A handle (handle.go) is an open database with a
//     reference count, so that a snapshot can replace it while reads are running.
//   - The reach of a state is the index up to which it includes every Raft entry.
//   - An envelope is the set of commands in one Raft entry (package replication/command), and its fence is its position
//     in its leader's sequence of envelopes.
//   - Group 0 is the Raft group that holds the cluster's metadata, as meta rows (record.MetaRow). Every group may also
//     store the corrections of its clock in a meta row.
//   - A due row says that an item of a stream, such as the expiry of a message, is due in a bucket, an interval of time.
//   - A pending row is a message that a consumer has delivered and that is not acknowledged yet.
//   - A generation is a set of message IDs that are deleted together, after the duplicate window.
//   - A sweep is a background task of a stream that works in steps and stores its cursor in a row.
//   - A meter (view.go) counts the rows that a read visits, and stops the read at a limit.
//   - The stream of a Checkpoint is its files serialized as one byte stream. It is unrelated to streams of messages.
//
// # Rows
//
// A key is a prefix byte, fixed-size big-endian integers, and at most one string. Subjects and message IDs may contain
// any byte, so a string in the middle of a key is escaped to preserve the order: NUL becomes 00 FF, and 00 01 ends it.
//
//	prefix  key                                     value
//	!       "format"                                u32 format version, 1
//	!       "applied"                               u64 index, u64 term, fence, u64 highest cluster time
//	!       "conf"                                  u64 index, group configuration (opaque)
//	!       "covered"                               u64 index of the last local snapshot
//	S       stream u32, 0                           description of the stream (opaque)
//	S       stream u32, 1                           record.StreamState
//	M       stream u32, sequence u64                serialized message, or a pack (feature level 11)
//	J       stream u32, subject (escaped), seq u64  –, or the sequences in a pack
//	N       stream u32, subject                     record.SubjectStat
//	B       bucket u64, stream u32, ticket u64      u8 kind of the item that is due
//	D       stream u32, message id                  u64 sequence, u64 time
//	E       stream u32, time u64, message id        u64 sequence (indexes D by time; sign bit flipped)
//	F       stream u32                              list of the generations in G (opaque; feature level 5)
//	G       stream u32, generation u64, message id  u64 sequence, u64 time (replaces D and E; feature level 5)
//	C       stream u32, consumer u32, 0             description of the consumer (opaque)
//	C       stream u32, consumer u32, 1             record.ConsumerState
//	P       stream u32, consumer u32, sequence u64  record.Pending
//	Q       stream u32, key (opaque)                row of the index of a job queue (opaque; feature level 3)
//	T       stream u32, time u64, seq u64, kind u8  – (a timer of a message; feature level 2)
//	W       stream u32, kind u8                     cursor of an unfinished sweep
//	R       key of a meta row                       u64 version, author (16 B), value
//
// J, N, B and D to G are derived rows. Those below their stream's first sequence are obsolete, and sweeps remove them in
// steps. Readers are given a start position, because skipping the tombstones at the start of a prefix is slow.
//
// A pack holds several messages (see package pack). All reads of messages and subjects expand it, except ScanRows and
// SubjectRows.
//
// A caller that must not block reads through a view. ReadLimited stops after a number of rows, tombstones included, and
// reports where to continue. ReadSnapshot is for a long read on another goroutine.
//
// CopyRows reads all rows of some streams while they change, for a move to another group, and Batch.ApplyRow writes them.
// A new kind of row must start with its stream's ID and be listed in streamPrefixes, or rowStream must know it.
//
// # Files
//
//	<Dir>/POINTER       the only commit point: database directory, snapshot, installed flag
//	<Dir>/INCOMING      an interrupted install that can resume: its stream, database directory, progress
//	<Dir>/*.tmp         one of these being written
//	<Dir>/db-<n>        databases; the one that POINTER names is the state
//	<Dir>/out-<n>       checkpoints that are being sent
//	<Dir>/import.sst    the table that ImportRows is writing during a restore
//
// Open removes POINTER.tmp, INCOMING.tmp, and the db and out directories that neither POINTER nor INCOMING names. It
// leaves other files alone. POINTER and INCOMING are replaced by write, fsync, rename and fsync of the directory. Their
// integers are big-endian. POINTER:
//
//	0   4  "HFPT"
//	4   4  version, 1
//	8   4  flags: 1 installed, 2 creating (the first database is not complete yet)
//	12  8  snapshot index, 0 = none
//	20  8  snapshot term
//	28  8  index of the configuration's entry
//	36  4  length n of the configuration
//	40  n  configuration
//	…   2  length of the directory's name
//	…   …  name
//	…   4  CRC32C of all before it
//
// A new group writes POINTER with the flag "creating", creates db-1, flushes its format row, and writes POINTER again.
// Databases without a POINTER are therefore corrupt, and a directory that is "creating" holds no data.
//
// # Snapshots
//
// The state is its own snapshot. PublishLocal writes "covered", flushes and replaces POINTER, at a cost independent of
// the state's size. "covered" can exceed "applied" by entries that never reach the state machine; the higher one is the
// state's reach. A reach below the snapshot in POINTER is corruption, because the log may be compacted up to there.
//
// A Checkpoint holds hard links to the latest flushed state, which may be newer than POINTER. Its receiver stages it in
// db-<n+1> (Install). Commit syncs all files and directories, reads every row and replaces POINTER. Activate switches
// to the new database, and the old one is removed after its last reader. A crash before the rename leaves the old
// state. One after it leaves the new state, and the installed flag tells the caller to reconcile the log.
//
// An interrupted install can resume (Suspend, ContinueInstall). Every InstallSyncBytes, and on an interruption, the
// current file and the directory are synced and then INCOMING is replaced, so the bytes that it records survive any
// crash. Later bytes are sent again, and the partial file is reread for its checksum. INCOMING is removed before the
// directory that it names, or after POINTER names that directory. The install is dropped if another stream begins, the
// state catches up from the log, or INCOMING is corrupt.
//
//	0   4  "HFIN"
//	4   4  version, 1
//	8   16 ID of the checkpoint, random
//	24  8  snapshot index, not 0
//	32  8  snapshot term
//	40  8  index of the configuration's entry
//	48  4  length n of the configuration
//	52  n  configuration
//	…   2  length of the directory's name, and the name
//	…   4  number of files in the stream
//	…   8  length of the stream
//	…   8  bytes of the stream that were received
//	…   1  next part: 1 head of a file, 2 its name, 3 its data, 4 its checksum, 5 the last checksum
//	…   2  length of that part (0 for data)
//	…   2  length of its received bytes (0 for data), and those bytes
//	…   8  bytes of the last file that are missing (before a name: its size)
//	…   4  number of files whose names were received; for each: u16 length of the name, name, u64
//	       size, SHA-256 (zero if it is not complete), u8 1 if it is complete
//	…   4  CRC32C of all before it
//
// A checkpoint's stream has a known length and can be read from any offset:
//
//	"HFCK", u32 version 1, u32 number of files, u64 length of the whole stream
//	per file: u16 length of the name, u64 size, name, data, SHA-256 of the data
//	SHA-256 of all of the above but the data
//
// # Corruption
//
// An error that wraps record.ErrDamaged names the file. Reads return it, and background work reports it to
// Config.Damaged. Pebble's fatal errors go to Config.Fatal; this package never exits the process. Rebuild salvages a
// state from tables whose manifest is unreadable. The server quarantines a corrupt replica in replication/damage.go.
package storage
