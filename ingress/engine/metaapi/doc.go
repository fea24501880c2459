// Package metaapi serves the API requests that belong to the leader of the metadata group: account info, stream lists,
// stream creation, and every request about a stream that is not live.
//
// A create, or an update that changes subjects, only reserves the name, subjects and bytes in the directory and stores the
// request in the stream's row. The leader of the stream's group finishes it and replies. Lists and usage are read from
// this node's replicas, after they have caught up with their leaders.
//
// Service runs each call on its own goroutine, because it waits for commits. Rules holds the validation that it shares with
// the engines. Both are safe for concurrent use.
package metaapi
