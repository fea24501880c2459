// Package directory keeps the list of streams in the metadata group.
//
//	key                        value, JSON
//	stream/<account>/<name>    record.StreamRow: id, group, subjects, phase, request
//	account/<account>          journal: the number of changes to the account's streams, and the latest names
//	ids/stream                 the last stream ID assigned, decimal
//
// A "/" in an account is written "%2F". Every write is conditional on the account's row and appends to its journal. Two
// reservations of one account therefore never validate against the same state, and a reader can fetch only the rows
// that changed. The leader of a stream's group completes and answers a row in phase creating or deleting, or a live row
// with a request to update its subjects.
//
// Creates and updates also rewrite ids/stream. That orders them across accounts, which the server's quotas need.
package directory
