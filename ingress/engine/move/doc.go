// Package move moves streams from one group to another while they are in use.
//
// Each term of a stream group has a Mover, which is in one move at a time, as its source or its target. A move takes
// whole units: a stream with its consumers, its dead-letter stream and its history stream. Stream IDs are unique in the
// cluster and part of every key, so the rows are copied unchanged (record.RowCopy, the command Rows).
//
// # Protocol
//
//  1. The source records the move in group 0 (record.MoveRow).
//  2. The target deletes any rows that it has of the streams, and commits an incoming marker.
//  3. The source sends their rows and every new change, one page at a time, and keeps serving.
//  4. The source parks their requests, waits for the operations in flight, commits a sealed marker and sends the rest.
//     The target commits that with a complete marker.
//  5. One write to group 0 changes the directory rows and deletes the move's row. This commits the move.
//  6. The target serves the streams. The source passes its parked requests on (package handover), and deletes its rows.
//
// Only the term that began a move can commit it. Anybody may abort it by deleting its row, because the commit is
// conditional on that row. A leader that finds a marker does so, confirms with group 0 that its directory is current,
// and then keeps the streams that its group owns and deletes the others. Until then it serves none of them.
//
// # Restoring a queue
//
// The restore of one queue is a move from a group to itself, whose rows come from a backup (restore.go). The command line
// sends them in RestoreSteps, through any node. The streams get new IDs, and no directory row names them until step 5, so
// the rule above deletes them after any failure. To replace an empty queue, the leader parks its requests as in step 4
// and adds it to the marker. Step 5 gives its names to the new IDs, and the same rule then deletes it.
//
// Before that, the restored history and dead-letter stream get the later messages of the replaced ones (restore_merge.go).
// The queue also gets a row that makes it catch up when it is first loaded (restore_catchup.go). Step 5 is therefore the
// only commit, and nothing is left for the command to do.
//
// # Rows
//
// Both are sweep rows of stream 0, so a group has at most one of each:
//
//	kind                   cursor
//	plan.SweepMove         the marker, JSON: id, state, account, and the id and name of each stream
//	plan.SweepMoveCount    record.MoveCountKey as it was when the last marker was deleted, decimal
//
// A restarted node may lead a group before its directory has caught up. The count keeps it from following a directory
// that precedes the group's last move; see AwaitDirectory.
package move
