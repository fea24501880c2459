// Package streamcopy serves STREAM.SNAPSHOT and STREAM.RESTORE, the calls behind "nats stream backup" and "restore".
//
// Each call is a Session with its own goroutine on the leader of the stream's group. The engine's goroutine only plans
// the bounded steps that a session submits. A session ends with the leadership term.
//
// # Backup
//
// A backup reads one snapshot of the store, so the configuration, the messages and the consumers are of one instant.
// It sends the archive in chunks, and waits when a window of them is unacknowledged.
//
// # Restore
//
// A restore is a create that stays in the phase "creating" until the whole archive is stored. Its name, subjects and
// quota are reserved, but no client sees the stream. Its description holds an open import, and the engine does not load
// it, so nothing expires and no consumer runs. The steps are:
//
//  1. Store the empty stream, and reply with the subject for the chunks.
//  2. Store the consumers and messages as they are decoded.
//  3. When the client sends the empty last chunk, put its reply subject into the directory row.
//  4. Mark the import as done. From here on, the stream is activated like any new one, by this leader or the next.
//
// After a failure, or if a new leader finds the import open, the stream is deleted.
//
// # Archive
//
// The format is that of nats-server 2.15: an S2 stream of "NATSARC1" and entries.
//
//	entry = name length, time, sequence, header length, payload length, name, header, payload
//
// The time is a varint of nanoseconds, and the other numbers are uvarints. The first entry is state.json, the stream's
// state. One entry consumers/NAME follows for each consumer that it counts, then the messages in order with their
// subjects as names, then an entry whose numbers are all zero. A consumer's JSON has the extra key "holdfast", which
// nats-server ignores.
package streamcopy
