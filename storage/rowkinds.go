package storage

import (
	"encoding/binary"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file interprets the rows of an ExportRows, for the restore of single streams.

// RowKind tells apart the exported rows that the restore of a single stream must read.
type RowKind int

// The kinds of rows.
const (
	RowOther RowKind = iota
	RowStreamDescription
	RowStreamState
	RowConsumerDescription
)

// ClassifyRow returns the stream of an exported row, or 0 if it belongs to none, and its kind.
func ClassifyRow(key []byte) (record.StreamID, RowKind) {
	stream := rowStream(key)
	isDescription := stream != 0 && key[len(key)-1] == partDescription
	switch isHead := len(key) == streamKeySize && key[0] == prefixStream; {
	case isHead && isDescription:
		return stream, RowStreamDescription
	case isHead:
		return stream, RowStreamState
	case isDescription && key[0] == prefixConsumer:
		return stream, RowConsumerDescription
	}
	return stream, RowOther
}

// ExportedMetaRow decodes an exported row. It returns the zero value unless that is a meta row.
func ExportedMetaRow(key, value []byte) (record.MetaRow, error) {
	if len(key) == 0 || key[0] != prefixMetaRow {
		return record.MetaRow{}, nil
	}
	return parseMetaRow(string(key[1:]), value)
}

// RenumberRow replaces the stream ID in a key. It reports false, and changes nothing, if ids lacks the key's stream. It is
// a method for the callers of CopyRows, which cannot import this package.
func (*Store) RenumberRow(key []byte, ids map[record.StreamID]record.StreamID) bool {
	stream := rowStream(key)
	id, found := ids[stream]
	if stream == 0 || !found {
		return false
	}
	offset := 1
	if key[0] == prefixDue {
		offset += 8 // the bucket
	}
	binary.BigEndian.PutUint32(key[offset:], uint32(id))
	return true
}
