package upgrade

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

// pack writes a directory to a compressed archive.
func pack(t *testing.T, dir, archive string) {
	t.Helper()
	var buf bytes.Buffer
	zw, err := gzip.NewWriterLevel(&buf, gzip.BestCompression)
	must(t, err)
	tw := tar.NewWriter(zw)
	must(t, tw.AddFS(os.DirFS(dir)))
	must(t, tw.Close())
	must(t, zw.Close())
	must(t, os.WriteFile(archive, buf.Bytes(), 0o644))
}

// packBackup keeps a backup, compressed, as that of a fixture.
func packBackup(t *testing.T, backup, base string) {
	t.Helper()
	data, err := os.ReadFile(backup)
	must(t, err)
	var buf bytes.Buffer
	zw, err := gzip.NewWriterLevel(&buf, gzip.BestCompression)
	must(t, err)
	_, err = zw.Write(data)
	must(t, errors.Join(err, zw.Close()))
	must(t, os.WriteFile(base+".backup.gz", buf.Bytes(), 0o644))
}

// unpackBackup returns the path of a fixture's backup. Those up to 0.8.0 are not compressed.
func unpackBackup(t *testing.T, base string) string {
	t.Helper()
	packed, err := os.ReadFile(base + ".backup.gz")
	if errors.Is(err, os.ErrNotExist) {
		return base + ".backup"
	}
	must(t, err)
	zr, err := gzip.NewReader(bytes.NewReader(packed))
	must(t, err)
	data, err := io.ReadAll(zr)
	must(t, err)
	path := filepath.Join(t.TempDir(), "backup")
	must(t, os.WriteFile(path, data, 0o600))
	return path
}

// unpack extracts an archive into a new directory. The trailing zeros of preallocated files become holes.
func unpack(t *testing.T, archive string) string {
	t.Helper()
	dir := t.TempDir()
	f, err := os.Open(archive)
	must(t, err)
	defer f.Close()
	zr, err := gzip.NewReader(f)
	must(t, err)
	for tr := tar.NewReader(zr); ; {
		h, err := tr.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		must(t, err)
		path := filepath.Join(dir, h.Name)
		if h.Typeflag == tar.TypeDir {
			must(t, os.MkdirAll(path, 0o750))
			continue
		}
		data := make([]byte, h.Size)
		_, err = io.ReadFull(tr, data)
		must(t, err)
		must(t, os.WriteFile(path, bytes.TrimRight(data, "\x00"), 0o600))
		must(t, os.Truncate(path, h.Size))
	}
}
