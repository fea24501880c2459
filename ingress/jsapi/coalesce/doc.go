// Package coalesce is the format of coalesced messages, which hold many entries of one kind: jobs to enqueue,
// deliveries, workers' replies (acks, naks and the like), or the server's answers to those replies. It does no I/O.
//
// Such a message has the header Holdfast-Jobs with its number of entries. Its body is a sequence of fields, the same
// number for each entry. A field is its length in 4 bytes, big-endian, and that many bytes.
//
//	enqueue   headers, payload
//	delivery  subject, ack subject, headers, payload
//	replies   ack subject, headers, body
//	answers   body
//
// A headers field is a header block without its first line and its closing empty line.
//
// The reply to an enqueue is JSON with the Outcome of each job. A queue also stores the outcomes, in a compact form, so
// that a repeat of the message gets the same reply.
package coalesce
