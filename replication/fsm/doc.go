// Package fsm is a group's Raft state machine: it applies committed entries to a storage.Store.
//
// The result depends only on the entries and the applied state, so it is the same on every replica:
//
//   - An envelope (replication/command) is written verbatim if record.Fence.Admits it. Otherwise it changes nothing and
//     its response is record.ErrStalePlan.
//   - A write of meta rows is applied whole if all its conditions hold, and otherwise gets record.ErrConflict. Meta rows are
//     versioned keys and values. The metadata group consists of them, and every group stores its clock's timeline in one.
//   - A Raft configuration is stored with the index of its entry.
//
// The path is Machine.ApplyBatch, applyEntries and applyCommand (fsm.go), then Write (write.go) for the commands of an
// envelope. A fence is an envelope's position in its leader's sequence of envelopes.
//
// Raft does not pass no-ops and barriers to the state machine.
//
// Each batch of entries becomes one batch of the store, together with the last index, term and fence. A crash therefore
// leaves a prefix of the entries, and a replay skips those. An unknown entry or a failed write stops the state machine
// for good, because skipping the entry would make the replicas diverge. The store may defer the write of a batch to Pebble
// if Group.DeferCommits allows it. An entry that has an observer (observe.go) ends its batch.
package fsm
