// Package record defines the values and errors that pass between Holdfast's layers. It imports only the standard
// library, so any layer can use it without depending on another.
//
// # Serialized message
//
// The leader that accepts a message serializes it once. These bytes (big-endian) are stored, replicated and delivered:
//
//	offset  size  field
//	0       8     time, nanoseconds since 1970, cluster time of the store
//	8       2     subject length s
//	10      4     header length h
//	14      s     subject
//	14+s    h     header block, as the publisher sent it, or empty
//	14+s+h  rest  payload
//
// The sequence is in the row's key.
//
// # Fixed rows
//
// StreamState, SubjectStat, ConsumerState and Pending have fixed-size encodings, written and read by the Append and
// Parse functions beside each type. Parsing rejects any other length, so a new field needs a new format version.
package record
