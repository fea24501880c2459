// Package quota enforces the account and server limits of a nats-server configuration, with JetStream's errors.
//
// # What counts
//
// A stream counts against the memory or the file limits, by its storage setting, although both kinds are on disk.
// Its account is charged num_replicas times its bytes, as in JetStream. The server is charged once for every stream
// of the cluster, whichever nodes store it. A stream that is moving counts in the group that owns it.
//
// The saved state of jobs counts with their stream. Package jobqueue/saved keeps its size in a row (SavedBytes).
// New messages stop at a limit. What stored jobs need in order to finish may exceed it by one or two margins; see Meter.
//
// # Usage
//
// No other sum is stored. While a byte limit is set, each node's Ledger follows its own replicas of all groups,
// reading only the streams that changed. For a stream that this node leads, the planned size replaces the stored one,
// so the limits are exact among the groups that one node leads. Groups led elsewhere are seen late, by the lag of the
// local replica plus one poll. Where a node may lack a group, each leader announces its Totals, which count instead.
//
// # Reservations
//
// Stream counts and max_bytes reservations are exact. Every create, and every update while a byte limit is set,
// first writes its configuration into the stream's directory row, and those writes exclude each other. The request
// leaves the row only after the group has applied it. A Tally therefore misses nothing if its caller lists the
// requests in the directory first, and then brings the local replicas and the Ledger up to date, or asks the leaders for
// their Reservations.
//
// # Load
//
// The Ledger also knows each stream's bytes and message rate (StreamLoads), by which streams are spread over groups.
// Stored and Crowded tell package history which histories take the space of a disk or a quota.
package quota
