package archive

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// maxField bounds the memory that a reader needs. It is well above the largest message that a node accepts.
const maxField = 256 << 20

// ErrAborted means that the node failed while it wrote the archive.
var ErrAborted = errors.New("the node aborted the backup")

// Reader reads an archive. It returns only data whose checksum it has verified.
type Reader struct {
	Manifest Manifest

	blocks     *blockReader
	groupsLeft int
	key, value []byte
}

// NewReader reads the header and the manifest.
func NewReader(r io.Reader) (*Reader, error) {
	blocks, err := newBlockReader(r)
	if err != nil {
		return nil, err
	}
	a := &Reader{blocks: blocks}
	kind, err := blocks.ReadByte()
	if err != nil {
		return nil, err
	}
	text, err := a.readField(nil)
	if err != nil {
		return nil, err
	}
	if kind != typeManifest || json.Unmarshal(text, &a.Manifest) != nil || len(a.Manifest.Groups) < 2 ||
		a.Manifest.MinGroups < 0 || a.Manifest.MinGroups >= len(a.Manifest.Groups) {
		return nil, fmt.Errorf("%w: invalid manifest", ErrCorrupt)
	}
	a.groupsLeft = len(a.Manifest.Groups)
	return a, nil
}

// readField reads a field into buf.
func (r *Reader) readField(buf []byte) ([]byte, error) {
	length, err := binary.ReadUvarint(r.blocks)
	if err != nil {
		return nil, err
	}
	if length > maxField {
		return nil, fmt.Errorf("%w: a field of %d bytes", ErrCorrupt, length)
	}
	for buf = buf[:0]; uint64(len(buf)) < length; {
		p, err := r.blocks.takeBytes(length - uint64(len(buf)))
		if err != nil {
			return nil, err
		}
		buf = append(buf, p...)
	}
	return buf, nil
}

// ReadGroup calls f for each row of the next group; key and value are valid during the call. After the last group it
// also checks that the archive ends properly.
func (r *Reader) ReadGroup(f func(key, value []byte) error) error {
	for {
		kind, err := r.blocks.ReadByte()
		if err != nil {
			return err
		}
		switch kind {
		case typeRow:
			if err := r.readRow(f); err != nil {
				return err
			}
		case typeGroupEnd:
			r.groupsLeft--
			if r.groupsLeft == 0 {
				return r.blocks.checkEnd()
			}
			return nil
		case typeFailure:
			text, err := r.readField(nil)
			if err != nil {
				return err
			}
			return fmt.Errorf("%w: %s", ErrAborted, text)
		default:
			return fmt.Errorf("%w: unknown record type %#x", ErrCorrupt, kind)
		}
	}
}

func (r *Reader) readRow(f func(key, value []byte) error) (err error) {
	r.key, err = r.readField(r.key)
	if err != nil {
		return err
	}
	r.value, err = r.readField(r.value)
	if err != nil {
		return err
	}
	return f(r.key, r.value)
}

// ReadAll calls f for the rows of all remaining groups. If it returns nil, the archive is complete and intact.
func (r *Reader) ReadAll(f func(key, value []byte) error) error {
	for r.groupsLeft > 0 {
		if err := r.ReadGroup(f); err != nil {
			return err
		}
	}
	return nil
}
