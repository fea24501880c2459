// Package directory keeps the list of streams in group 0.
//
//	key                        value, JSON
//	stream/<account>/<name>    record.StreamRow: id, group, subjects, phase, request
//	account/<account>          journal: how many changes the account's streams had, the last names
//	ids/stream                 the last stream id given out, decimal
//
// A "/" in an account is written "%2F". Every write names the account's row in its
// conditions and adds to its journal, so reservations of one account never judge on
// the same state, and whoever knows the journal up to n reads what changed since
// instead of every row. A row in phase creating or deleting, or a live one with a
// request (an update of its subjects), is finished and answered by whoever leads the
// stream's group.
//
// Creates and updates also rewrite ids/stream. That orders them across accounts, which the server's quotas need.
package directory
