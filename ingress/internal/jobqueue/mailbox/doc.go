// Package mailbox keeps the unread messages of one job by topic, and the IDs of its latest messages. It is a pure state
// machine over rows, which are described in docs/contributing/formats.md.
package mailbox
