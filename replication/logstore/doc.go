// Package logstore stores a group's Raft entries, term and vote in a segment log (storage/seglog).
//
// Store.StoreLogs (store.go) is the write path of leaders and followers. It tells the Group about the entries, which a
// leader sends to its followers meanwhile, writes them with one fsync, and then runs their OnDurable callbacks. delete.go
// compacts and truncates the log, vote.go stores the term and the vote, and lazy.go delays the reading of large entries.
//
// # Compaction
//
// The state has no write-ahead log of its own: the Raft log is it. Whatever Raft asks for, a Store therefore never
// compacts beyond the index that the state has flushed, and never truncates an applied entry. It also keeps the entry of
// the current snapshot, and the entries from Config.RetainFrom on.
//
// # Failures
//
// A corrupt entry is reported to Group.Corrupt, and a write with an unknown result on disk to Group.Fatal. Raft reads
// the end of the log only when it starts. If the log changes in a way that Raft does not track, the Store calls
// Group.RestartRaft.
//
// # Marks
//
// A mark is the highest entry that a replica has acknowledged (package marks). A seal is a record that the segment log
// writes after its last batch, with a payload of the caller's. The marks and the cluster clock are stored in that payload.
// There they need no fsync of their own, share the log's checksums, and are at most 50 ms older than the log.
// Version 2 of the payload is big-endian; version 1 is a clock alone.
//
//	1  version, 2
//	2  length n of the clock
//	n  clock, as package clock persists it
//	…  marks, as package marks writes them
package logstore
