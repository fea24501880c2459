package storage

import (
	"bufio"
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const tableBufferBytes = 256 << 10

// bufferedFile joins the writes of a table. Pebble's own buffer has 4 KiB, so each block would take two system calls.
type bufferedFile struct {
	vfs.File
	buffer *bufio.Writer
}

func newBufferedFile(f vfs.File) *bufferedFile {
	return &bufferedFile{File: f, buffer: bufio.NewWriterSize(f, tableBufferBytes)}
}

// Write implements vfs.File.
func (f *bufferedFile) Write(b []byte) (int, error) { return f.buffer.Write(b) }

// Close implements vfs.File.
func (f *bufferedFile) Close() error { return errors.Join(f.buffer.Flush(), f.File.Close()) }

// Sync implements vfs.File.
func (f *bufferedFile) Sync() error { return errors.Join(f.buffer.Flush(), f.File.Sync()) }

// SyncData implements vfs.File.
func (f *bufferedFile) SyncData() error { return errors.Join(f.buffer.Flush(), f.File.SyncData()) }

// SyncTo implements vfs.File.
func (f *bufferedFile) SyncTo(length int64) (fullSync bool, err error) {
	if err := f.buffer.Flush(); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}
