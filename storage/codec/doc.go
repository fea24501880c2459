// Package codec reads and writes the binary values of stored rows.
//
// A value is a sequence of numbers and fields. A number is a uvarint unless it has a fixed size, and a field is a uvarint
// length followed by that many bytes.
package codec
