// Package mailbox keeps the unread messages of one job by topic, and the IDs of its latest messages, by which a repeated
// message is recognized. Box.Add stores a message, Peek reads it, and Take removes it. Package journal owns the mailboxes.
// Box.Remember adds the ID of another request, and Receipts are what the job's record keeps of all IDs.
// A mailbox also has the slots of its job's asks, each of which takes one answer.
// This package is a pure state machine over rows, which are described in docs/contributing/formats.md.
package mailbox
