// Package labelindex finds the messages of a stream by the labels of their jobs.
//
// A queue, its dead-letter stream and its history each index their own messages, so a row is written and deleted with its
// message. A row has no value, and its key is a tag and the message's sequence. A tag is a short hash of one label. A job
// with a tenant has a second tag per label, which includes the tenant. Selections in one tenant and in all tenants are
// therefore both in the order of the stream, and cost only as much as they find.
//
// Different labels can have the same tag, so a caller must check the messages that it finds.
package labelindex
