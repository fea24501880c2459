package archive

import (
	"encoding/binary"
	"encoding/json"
	"io"
)

// Types of records.
const (
	typeManifest = 'M'
	typeRow      = 'R'
	typeGroupEnd = 'G'
	typeFailure  = 'X'
)

// Writer writes an archive. After a write error every method returns that error.
type Writer struct{ blocks *blockWriter }

// NewWriter writes the header and the manifest. The rows of each of the manifest's groups must follow.
func NewWriter(w io.Writer, m *Manifest) (*Writer, error) {
	text, err := json.Marshal(m)
	if err != nil {
		return nil, err
	}
	a := &Writer{newBlockWriter(w)}
	a.writeRecord(typeManifest, text)
	a.blocks.flush()
	return a, a.blocks.err
}

func (w *Writer) writeRecord(kind byte, fields ...[]byte) {
	w.blocks.write([]byte{kind})
	var length [binary.MaxVarintLen64]byte
	for _, field := range fields {
		w.blocks.write(binary.AppendUvarint(length[:0], uint64(len(field))))
		w.blocks.write(field)
	}
}

// Row adds a row to the current group.
func (w *Writer) Row(key, value []byte) error {
	w.writeRecord(typeRow, key, value)
	return w.blocks.err
}

// EndGroup ends the current group.
func (w *Writer) EndGroup() error {
	w.writeRecord(typeGroupEnd)
	return w.blocks.err
}

// Close completes the archive after its last group. It does not close the underlying writer.
func (w *Writer) Close() error {
	w.blocks.flush()
	w.blocks.writeBlock()
	return w.blocks.err
}

// Abort writes the reason why the archive is incomplete, if the reader can still be reached.
func (w *Writer) Abort(cause error) {
	w.writeRecord(typeFailure, []byte(cause.Error()))
	w.blocks.flush()
}
