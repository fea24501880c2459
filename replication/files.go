package replication

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"strings"

	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// makeDirs creates dir and its missing parents, each durably.
func makeDirs(fsys storage.FS, dir string) error {
	if _, err := fsys.Stat(dir); err == nil {
		return nil
	}
	parent := fsys.PathDir(dir)
	if parent != dir {
		if err := makeDirs(fsys, parent); err != nil {
			return err
		}
	}
	if err := fsys.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make directory %s: %w", dir, err)
	}
	return storage.SyncDir(fsys, parent)
}

// replaceFile replaces a file durably and atomically.
func replaceFile(fsys storage.FS, path string, data []byte) error {
	tmp := path + ".tmp"
	if err := storage.WriteFile(fsys, tmp, data); err != nil {
		return err
	}
	if err := fsys.Rename(tmp, path); err != nil {
		return fmt.Errorf("rename %s: %w", tmp, err)
	}
	return storage.SyncDir(fsys, fsys.PathDir(path))
}

// readFile returns a file's content. ok is false if the file does not exist.
func readFile(fsys storage.FS, path string) (data []byte, ok bool, err error) {
	data, err = storage.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	}
	return data, err == nil, err
}

func exists(fsys storage.FS, path string) (bool, error) {
	_, err := fsys.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

const (
	incarnationFile = "INCARNATION"
	incarnationSize = 8              // random bytes
	incarnationForm = "%08x %[2]s\n" // checksum, id
	incarnationShow = 64             // bytes of a corrupt file that its error quotes
	logDir          = "log"
	stateDir        = "state"
)

func newIncarnation() string {
	var b [incarnationSize]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// loadOrCreateIncarnation returns the incarnation of the replica in dir. For a new replica it stores given, or a random
// one if that is empty. A replica with data but without an incarnation is corrupt, because it cannot be told from
// another one.
func loadOrCreateIncarnation(fsys storage.FS, dir, given string) (string, error) {
	path := fsys.PathJoin(dir, incarnationFile)
	if id, ok, err := readIncarnation(fsys, dir); err != nil || ok {
		return id, err
	}
	for _, sub := range []string{logDir, stateDir} {
		there, err := exists(fsys, fsys.PathJoin(dir, sub))
		if err != nil {
			return "", err
		}
		if there {
			return "", record.Damaged(path, "is missing beside %s", sub)
		}
	}
	if err := makeDirs(fsys, dir); err != nil {
		return "", err
	}
	if given == "" {
		given = newIncarnation()
	}
	return given, replaceFile(fsys, path, encodeIncarnation(given))
}

// readIncarnation reads the id of the replica in dir; ok is false if there is none.
func readIncarnation(fsys storage.FS, dir string) (id string, ok bool, err error) {
	path := fsys.PathJoin(dir, incarnationFile)
	b, ok, err := readFile(fsys, path)
	if err != nil || !ok {
		return "", false, err
	}
	text := strings.TrimSuffix(string(b), "\n")
	_, afterSum, hasSum := strings.Cut(text, " ")
	if hasSum && isIncarnation(afterSum) && bytes.Equal(b, encodeIncarnation(afterSum)) {
		return afterSum, true, nil
	}
	if isIncarnation(text) && len(b) == len(text)+1 { // of an older build, without a checksum
		return text, true, nil
	}
	return "", false, record.Damaged(path, "contains %q, which is not an incarnation", b[:min(len(b), incarnationShow)])
}

// encodeIncarnation returns the content of an INCARNATION file. The checksum comes first, so that no truncated file
// looks like that of an older build, which holds only the ID.
func encodeIncarnation(id string) []byte {
	return fmt.Appendf(nil, incarnationForm, crc32.Checksum([]byte(id), crc32.MakeTable(crc32.Castagnoli)), id)
}

// checkLogExists returns a corruption error if a replica has a state but no log. The log is created first, so it has
// been lost, and opening it would silently create an empty one.
func checkLogExists(fsys storage.FS, log, state string) error {
	if there, err := exists(fsys, state); err != nil || !there {
		return err
	}
	names, err := fsys.List(log)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(names) == 0) {
		return record.Damaged(log, "is missing or empty beside %s", state)
	}
	return err
}
