// Package archive reads and writes the file of "holdfast backup". The node writes it, and the command line verifies
// and restores it. Both directions stream: they hold one block and one row in memory.
//
// # Format, version 1
//
// The file is a header and a series of blocks. Integers are big-endian.
//
//	header  "HFBK", u32 version
//	block   u32 length (at most 256 KiB), data, u32 checksum
//
// A checksum is the CRC-32C of the header and of the length and data of every block so far, so it also detects blocks
// that are missing or out of order. An empty block ends the file, and nothing may follow it.
//
// The data of the blocks, joined, is a series of records. A record is a type byte and its fields; a field is a uvarint
// length and that many bytes.
//
//	'M'  manifest  one field: a Manifest as JSON; the first record
//	'R'  row       two fields: key and value
//	'G'            no fields: the end of a group's rows
//	'X'  failure   one field: why the node aborted the backup; a complete archive has none
//
// The groups follow each other from 0. The rows of group 0 are those of the metadata group, by their text keys. The rows
// of a stream group are those of package storage, in key order.
package archive
