package storage

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"sort"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	chunks "github.com/cockroachdb/pebble/v2/record"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// Format of a checkpoint stream; see the package comment.
const (
	streamMagic   = "HFCK"
	streamVersion = 1

	streamHeadSize = 4 + 4 + 4 + 8
	fileHeadSize   = 2 + 8

	// maxStreamFiles and maxFileName limit the values that a receiver accepts.
	maxStreamFiles = 1 << 20
	maxFileName    = 255

	lockFile = "LOCK"
)

// CheckpointFile is one file of a checkpoint.
type CheckpointFile struct {
	Name string
	Size int64
}

// Checkpoint is an immutable copy of a state, which can be read as a byte stream and sent to another replica. Its files
// are hard links, so it takes no space until the store compacts the originals. It stays valid after the store's database
// is closed or replaced. Close removes it.
type Checkpoint struct {
	store   *Store
	id      CheckpointID
	name    string // of its directory
	origin  string // path of the source database
	applied Applied
	meta    SnapshotMeta
	files   []CheckpointFile

	segments []segment // in stream order
	size     int64

	mu   sync.Mutex
	sums []fileSum // guarded by mu
}

// segment is a part of the byte stream: literal bytes, a file, or a checksum that is computed when it is first read.
type segment struct {
	offset, size int64
	kind         segmentKind
	bytes        []byte
	file         int
}

type segmentKind int

const (
	segmentBytes segmentKind = iota
	segmentFile
	segmentSum
	segmentTrailer
)

type fileSum struct {
	known bool
	sum   [sha256.Size]byte
}

// Checkpoint flushes and takes a checkpoint of the newest state. It returns ErrOvertaken between Install.Commit and
// Activate.
func (s *Store) Checkpoint() (*Checkpoint, error) {
	if err := s.checkWritable(); err != nil {
		return nil, err
	}
	h, ptr, err := s.acquirePointer()
	if err != nil {
		return nil, err
	}
	defer s.release(h)
	if ptr.DB != h.name {
		return nil, fmt.Errorf("checkpoint: %w", ErrOvertaken)
	}
	if err := s.flush(h); err != nil {
		return nil, err
	}
	c := &Checkpoint{store: s, name: dirName(outPrefix, s.newDirNumber())}
	if _, err := rand.Read(c.id[:]); err != nil {
		return nil, fmt.Errorf("checkpoint: %w", err)
	}
	path := s.fs.PathJoin(s.cfg.Dir, c.name)
	c.origin = h.path
	if err := h.db.Checkpoint(path); err != nil {
		return nil, h.wrapCheckpointError(fmt.Errorf("checkpoint %s: %w", path, err))
	}
	if err := c.loadContents(&ptr); err != nil {
		return nil, errors.Join(c.attributeToOrigin(err), c.Close())
	}
	return c, nil
}

// wrapCheckpointError is wrapCorruption for a failed checkpoint. It also treats a missing file and an invalid manifest as
// corruption, because the active database needs the same files.
func (h *handle) wrapCheckpointError(err error) error {
	bad := []error{fs.ErrNotExist, chunks.ErrInvalidChunk, chunks.ErrZeroedChunk, chunks.ErrUnexpectedEOF}
	if !slices.ContainsFunc(bad, func(e error) bool { return errors.Is(err, e) }) {
		return h.wrapCorruption(err)
	}
	file := h.path
	if p, ok := errors.AsType[*os.PathError](err); ok {
		file = p.Path
	} else if l, ok := errors.AsType[*os.LinkError](err); ok {
		file = l.Old
	}
	return record.Damaged(file, "%w", err)
}

// attributeToOrigin rewrites a corruption error of a checkpoint's file to name the original file in the source database.
func (c *Checkpoint) attributeToOrigin(err error) error {
	file := record.DamagedFile(err)
	if file == "" {
		return err
	}
	origin := c.origin
	if c.store.fs.PathBase(file) != c.name {
		origin = c.store.fs.PathJoin(c.origin, c.store.fs.PathBase(file))
	}
	return &record.FileError{File: origin, Cause: err}
}

// Verify reads every row of the checkpoint from disk, which checks the checksum of every block. It reports corruption as
// that of the source database. It stops early, without an error, when wanted returns false.
func (c *Checkpoint) Verify(wanted func() bool) error {
	h, err := c.store.openDB(c.name, modeVerify)
	if err == nil {
		err = errors.Join(h.readAll(wanted), c.store.closeHandle(h))
	}
	return c.attributeToOrigin(err)
}

// readAll reads every row, and stops early when wanted returns false.
func (h *handle) readAll(wanted func() bool) error {
	rows := 0
	return h.scan([]byte{0}, []byte{0xff}, func(it *pebble.Iterator) (bool, error) {
		rows++
		if rows%cancelCheckRows == 0 && !wanted() {
			return false, nil
		}
		_, err := it.ValueAndErr()
		return true, err
	})
}

// loadContents reads the checkpoint's position and lists its files. The position comes from the checkpoint's own rows,
// because it may include commits made after the flush.
func (c *Checkpoint) loadContents(ptr *Pointer) error {
	h, err := c.store.openDB(c.name, modeVerify)
	if err != nil {
		return err
	}
	applied, err := h.loadApplied()
	if err := errors.Join(err, c.store.closeHandle(h)); err != nil {
		return err
	}
	c.applied = applied
	a := &c.applied
	c.meta = ptr.Snapshot
	if a.Index >= c.meta.Index {
		c.meta.Index, c.meta.Term = a.Index, a.Term
	}
	if a.ConfIndex > c.meta.ConfIndex {
		c.meta.ConfIndex, c.meta.Conf = a.ConfIndex, a.Conf
	}
	fsys, dir := c.store.fs, c.store.fs.PathJoin(c.store.cfg.Dir, c.name)
	names, err := fsys.List(dir)
	if err != nil {
		return fmt.Errorf("list %s: %w", dir, err)
	}
	slices.Sort(names)
	for _, name := range names {
		if name == lockFile {
			continue
		}
		st, err := fsys.Stat(fsys.PathJoin(dir, name))
		if err != nil {
			return fmt.Errorf("checkpoint: %w", err)
		}
		c.files = append(c.files, CheckpointFile{Name: name, Size: st.Size()})
	}
	c.buildSegments()
	return nil
}

// buildSegments computes the layout and size of the byte stream.
func (c *Checkpoint) buildSegments() {
	add := func(s segment) {
		s.offset = c.size
		c.segments = append(c.segments, s)
		c.size += s.size
	}
	total := int64(streamHeadSize + sha256.Size)
	for _, f := range c.files {
		total += fileHeadSize + int64(len(f.Name)) + f.Size + sha256.Size
	}
	head := streamHead(uint32(len(c.files)), uint64(total))
	add(segment{size: int64(len(head)), bytes: head})
	for i, f := range c.files {
		head := fileHead(f.Name, uint64(f.Size))
		add(segment{size: int64(len(head)), bytes: head})
		add(segment{size: f.Size, kind: segmentFile, file: i})
		add(segment{size: sha256.Size, kind: segmentSum, file: i})
	}
	add(segment{size: sha256.Size, kind: segmentTrailer})
	c.sums = make([]fileSum, len(c.files))
}

// streamHead encodes the header of a checkpoint stream.
func streamHead(files uint32, length uint64) []byte {
	b := binary.BigEndian.AppendUint32([]byte(streamMagic), streamVersion)
	b = binary.BigEndian.AppendUint32(b, files)
	return binary.BigEndian.AppendUint64(b, length)
}

// fileHead encodes the header that precedes the data of a file.
func fileHead(name string, size uint64) []byte {
	b := binary.BigEndian.AppendUint16(nil, uint16(len(name)))
	return append(binary.BigEndian.AppendUint64(b, size), name...)
}

// ID returns the checkpoint's random identifier.
func (c *Checkpoint) ID() CheckpointID { return c.id }

// Applied returns the position of the checkpoint's state in the Raft log.
func (c *Checkpoint) Applied() Applied { return c.applied }

// Meta describes the checkpoint as a Raft snapshot. Its index is at least that of the store's latest snapshot at the time
// of the checkpoint.
func (c *Checkpoint) Meta() SnapshotMeta { return c.meta }

// Size returns the exact length of the stream.
func (c *Checkpoint) Size() int64 { return c.size }

// Retained returns the bytes of the tables that the database has deleted since the checkpoint, and that Close would free.
func (c *Checkpoint) Retained() (bytes int64) {
	for _, f := range c.files {
		if !strings.HasSuffix(f.Name, ".sst") {
			continue
		}
		if _, err := c.store.fs.Stat(c.store.fs.PathJoin(c.origin, f.Name)); errors.Is(err, fs.ErrNotExist) {
			bytes += f.Size
		}
	}
	return bytes
}

// WriteTo writes the whole stream.
func (c *Checkpoint) WriteTo(w io.Writer) (int64, error) {
	return io.Copy(w, io.NewSectionReader(c, 0, c.size))
}

// ReadAt reads the stream at an offset, so that an interrupted transfer can resume. It is safe for concurrent use.
func (c *Checkpoint) ReadAt(p []byte, off int64) (int, error) {
	if off < 0 {
		return 0, fmt.Errorf("storage: checkpoint read at %d", off)
	}
	n := 0
	i := sort.Search(len(c.segments), func(i int) bool { return c.segments[i].offset+c.segments[i].size > off })
	for ; i < len(c.segments) && n < len(p); i++ {
		seg := &c.segments[i]
		at := off + int64(n) - seg.offset
		k, err := c.readSegment(seg, p[n:min(len(p), n+int(seg.size-at))], at)
		n += k
		if err != nil {
			return n, fmt.Errorf("checkpoint %s: %w", c.name, err)
		}
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (c *Checkpoint) readSegment(seg *segment, p []byte, at int64) (int, error) {
	switch seg.kind {
	case segmentFile:
		return c.readFile(seg.file, p, at)
	case segmentSum:
		sum, err := c.fileChecksum(seg.file)
		if err != nil {
			return 0, err
		}
		return copy(p, sum[at:]), nil
	case segmentTrailer:
		sum, err := c.trailerChecksum()
		if err != nil {
			return 0, err
		}
		return copy(p, sum[at:]), nil
	case segmentBytes:
	}
	return copy(p, seg.bytes[at:]), nil
}

func (c *Checkpoint) filePath(file int) string {
	return c.store.fs.PathJoin(c.store.cfg.Dir, c.name, c.files[file].Name)
}

func (c *Checkpoint) readFile(file int, p []byte, at int64) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	f, err := c.store.fs.Open(c.filePath(file))
	if err != nil {
		return 0, err
	}
	n, err := f.ReadAt(p, at)
	if n == len(p) {
		err = nil // a complete read that ends at the end of the file may return io.EOF
	} else if err == nil || errors.Is(err, io.EOF) {
		err = record.Damaged(c.filePath(file), "ends at %d", at+int64(n))
	}
	return n, errors.Join(err, f.Close())
}

func (c *Checkpoint) fileChecksum(file int) ([sha256.Size]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fileChecksumLocked(file)
}

func (c *Checkpoint) fileChecksumLocked(file int) (out [sha256.Size]byte, err error) {
	if c.sums[file].known {
		return c.sums[file].sum, nil
	}
	f, err := c.store.fs.Open(c.filePath(file))
	if err != nil {
		return out, err
	}
	sum := sha256.New()
	_, err = io.Copy(sum, f)
	if err := errors.Join(err, f.Close()); err != nil {
		return out, err
	}
	sum.Sum(out[:0])
	c.sums[file] = fileSum{known: true, sum: out}
	return out, nil
}

// trailerChecksum returns the checksum of all parts of the stream except the file data.
func (c *Checkpoint) trailerChecksum() (out [sha256.Size]byte, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sum := sha256.New()
	for i := range c.segments {
		switch seg := &c.segments[i]; seg.kind {
		case segmentBytes:
			sum.Write(seg.bytes)
		case segmentSum:
			s, err := c.fileChecksumLocked(seg.file)
			if err != nil {
				return out, err
			}
			sum.Write(s[:])
		case segmentFile, segmentTrailer:
		}
	}
	sum.Sum(out[:0])
	return out, nil
}

// Close removes the checkpoint's files.
func (c *Checkpoint) Close() error { return removeTree(c.store.fs, c.store.cfg.Dir, c.name) }
