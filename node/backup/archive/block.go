package archive

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
)

const (
	magic      = "HFBK"
	version    = 1
	headerSize = len(magic) + 4
	maxBlock   = 256 << 10
	wordSize   = 4 // of a block's length, and of its checksum
)

// Reasons to reject a file.
var (
	ErrNotArchive = errors.New("not a Holdfast backup")
	ErrNewer      = errors.New("the backup is from a newer release")
	ErrTruncated  = errors.New("the backup is truncated")
	ErrCorrupt    = errors.New("the backup is corrupt")
)

func newChecksum() hash.Hash32 { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }

// blockWriter splits a byte stream into checksummed blocks. Its first error is final.
type blockWriter struct {
	w   io.Writer
	sum hash.Hash32
	buf []byte // space for the length, then the data
	err error
}

func newBlockWriter(w io.Writer) *blockWriter {
	b := &blockWriter{w: w, sum: newChecksum(), buf: make([]byte, wordSize, maxBlock+2*wordSize)}
	_, b.err = io.MultiWriter(w, b.sum).Write(binary.BigEndian.AppendUint32([]byte(magic), version))
	return b
}

func (b *blockWriter) write(p []byte) {
	for len(p) > 0 && b.err == nil {
		n := min(len(p), wordSize+maxBlock-len(b.buf))
		b.buf, p = append(b.buf, p[:n]...), p[n:]
		if len(b.buf) == wordSize+maxBlock {
			b.writeBlock()
		}
	}
}

// flush writes the buffered data, if there is any.
func (b *blockWriter) flush() {
	if len(b.buf) > wordSize {
		b.writeBlock()
	}
}

// writeBlock writes a block, even an empty one.
func (b *blockWriter) writeBlock() {
	if b.err != nil {
		return
	}
	binary.BigEndian.PutUint32(b.buf, uint32(len(b.buf)-wordSize))
	b.sum.Write(b.buf)
	_, b.err = b.w.Write(b.sum.Sum(b.buf))
	b.buf = b.buf[:wordSize]
}

// blockReader returns the data of blocks that it has verified.
type blockReader struct {
	r      io.Reader
	sum    hash.Hash32
	buf    []byte
	data   []byte // the unread part of the current block
	offset int64
}

func newBlockReader(r io.Reader) (*blockReader, error) {
	b := &blockReader{r: r, sum: newChecksum(), buf: make([]byte, maxBlock+2*wordSize)}
	header := b.buf[:headerSize]
	err := b.readFull(header)
	if n := min(int(b.offset), len(magic)); string(header[:n]) != magic[:n] {
		return nil, ErrNotArchive
	}
	if err != nil {
		return nil, err
	}
	switch v := binary.BigEndian.Uint32(header[len(magic):]); {
	case v > version:
		return nil, fmt.Errorf("%w: it has format version %d, and this release reads %d", ErrNewer, v, version)
	case v != version:
		return nil, fmt.Errorf("%w: format version %d", ErrCorrupt, v)
	}
	b.sum.Write(header)
	return b, nil
}

func (b *blockReader) readFull(p []byte) error {
	n, err := io.ReadFull(b.r, p)
	b.offset += int64(n)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it ends after %d bytes", ErrTruncated, b.offset)
	}
	return err
}

// readBlock reads one block into b.data.
func (b *blockReader) readBlock() error {
	start := b.offset
	if err := b.readFull(b.buf[:wordSize]); err != nil {
		return err
	}
	length := binary.BigEndian.Uint32(b.buf)
	if length > maxBlock {
		return fmt.Errorf("%w: invalid length of the block at byte %d", ErrCorrupt, start)
	}
	end := wordSize + int(length)
	if err := b.readFull(b.buf[wordSize : end+wordSize]); err != nil {
		return err
	}
	b.sum.Write(b.buf[:end])
	if b.sum.Sum32() != binary.BigEndian.Uint32(b.buf[end:]) {
		return fmt.Errorf("%w: checksum mismatch in the block at byte %d", ErrCorrupt, start)
	}
	b.data = b.buf[wordSize:end]
	return nil
}

// takeBytes returns between 1 and n bytes, which are valid until the next call.
func (b *blockReader) takeBytes(n uint64) ([]byte, error) {
	if len(b.data) == 0 {
		if err := b.readBlock(); err != nil {
			return nil, err
		}
		if len(b.data) == 0 {
			return nil, fmt.Errorf("%w: its last block comes before its last record", ErrCorrupt)
		}
	}
	p := b.data[:min(n, uint64(len(b.data)))]
	b.data = b.data[len(p):]
	return p, nil
}

// ReadByte implements io.ByteReader.
func (b *blockReader) ReadByte() (byte, error) {
	p, err := b.takeBytes(1)
	if err != nil {
		return 0, err
	}
	return p[0], nil
}

// checkEnd checks that only the empty block is left.
func (b *blockReader) checkEnd() error {
	if len(b.data) == 0 {
		if err := b.readBlock(); err != nil {
			return err
		}
	}
	end := b.offset
	err := b.readFull(b.buf[:1])
	switch {
	case len(b.data) > 0 || b.offset > end:
		return fmt.Errorf("%w: data follows its last record", ErrCorrupt)
	case errors.Is(err, ErrTruncated):
		return nil
	}
	return err
}
