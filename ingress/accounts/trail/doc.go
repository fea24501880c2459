// Package trail logs the API requests that delete, purge, edit or pause something, or that act on many jobs. The node that
// replies writes one line with the stream, the action, its extent and its origin.
//
// describe.go decides which requests count, and copies only listed members of a request and its reply, so that no payload
// is logged. trail.go bounds the lines, and summarises the rest once a minute. A Trail is safe for concurrent use.
package trail
