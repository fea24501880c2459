// Package snapshot implements raft.SnapshotStore on a group's storage.Store.
//
// The state is its own snapshot: taking one flushes the state and writes a small pointer file, which is the only commit
// point. A snapshot from the leader is received into a new directory, verified, and published by the pointer. Raft then
// calls the state machine's Restore, which activates it.
//
// # Sending
//
// A checkpoint of the latest state is made only when a follower needs one. Applies do not wait while it is made or read.
// Raft opens a snapshot for every attempt, so the checkpoint stays on offer: a transfer that a connection or the follower's
// restart interrupted resumes from the bytes that the follower holds. Another leader's checkpoint starts from the
// beginning; the previous leader resumes its own if it leads again in time.
//
// # Retaining the log
//
// If the log were compacted faster than a transfer ends, the follower would need one snapshot after another.
// Store.RetainFrom therefore retains the log from the checkpoint on, and after the install from the last entry that the
// follower acknowledged. That ends when:
//
//   - the follower is within Config.CaughtUp entries of the end of the log;
//   - the follower rejects the snapshot, or has made no progress for Config.KeepFor;
//   - the log is larger than both Config.MaxLogBytes and the checkpoint. A follower that receives bytes as fast as
//     entries are written has the checkpoint before then.
//
// Nothing is retained for a follower that cannot be reached.
package snapshot
