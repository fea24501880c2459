package storage

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// installRecord is the content of the file INCOMING: the progress of an unfinished Install.
type incoming struct {
	id   CheckpointID
	meta SnapshotMeta
	db   string // the directory that receives the files

	// From the header of the checkpoint stream.
	files  uint32
	length uint64

	// The state of the parser; see the same fields of Install.
	written uint64
	step    installStep
	need    int
	buf     []byte
	left    uint64
	have    []heldFile
}

// receivedFile is a file of an install. Only the last one can be incomplete.
type heldFile struct {
	name string
	size uint64
	done bool
	sum  [sha256.Size]byte // set once done is
}

func (r *incoming) marshal() []byte {
	b := binary.BigEndian.AppendUint32([]byte(incomingMagic), incomingVersion)
	b = append(b, r.id[:]...)
	for _, v := range [...]uint64{r.meta.Index, r.meta.Term, r.meta.ConfIndex} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(r.meta.Conf)))
	b = append(b, r.meta.Conf...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(r.db)))
	b = append(b, r.db...)
	b = binary.BigEndian.AppendUint32(b, r.files)
	b = binary.BigEndian.AppendUint64(b, r.length)
	b = binary.BigEndian.AppendUint64(b, r.written)
	b = append(b, byte(r.step))
	b = binary.BigEndian.AppendUint16(b, uint16(r.need))
	b = binary.BigEndian.AppendUint16(b, uint16(len(r.buf)))
	b = append(b, r.buf...)
	b = binary.BigEndian.AppendUint64(b, r.left)
	b = binary.BigEndian.AppendUint32(b, uint32(len(r.have)))
	for i := range r.have {
		f := &r.have[i]
		b = binary.BigEndian.AppendUint16(b, uint16(len(f.name)))
		b = append(b, f.name...)
		b = binary.BigEndian.AppendUint64(b, f.size)
		b = append(b, f.sum[:]...)
		done := byte(0)
		if f.done {
			done = 1
		}
		b = append(b, done)
	}
	return binary.BigEndian.AppendUint32(b, castagnoliSum(b))
}

// fieldReader decodes consecutive big-endian fields. A read past the end returns zeros and sets malformed.
type cursor struct {
	b   []byte
	bad bool
}

func (c *cursor) take(n int) []byte {
	if n < 0 || n > len(c.b) {
		c.bad, c.b = true, nil
		return make([]byte, max(0, min(n, sha256.Size)))
	}
	out := c.b[:n]
	c.b = c.b[n:]
	return out
}

func (c *cursor) u16() int { return int(binary.BigEndian.Uint16(c.take(2))) }

func (c *cursor) u32() uint32 { return binary.BigEndian.Uint32(c.take(4)) }

func (c *cursor) u64() uint64 { return binary.BigEndian.Uint64(c.take(8)) }

// parseIncoming decodes the output of marshal. The error wraps record.ErrFormat for an unknown version, and
// record.ErrDamaged for any other invalid input.
func parseIncoming(b []byte) (*incoming, error) {
	if len(b) < 12 || string(b[:4]) != incomingMagic ||
		castagnoliSum(b[:len(b)-4]) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return nil, fmt.Errorf("%w: %d bytes are not a snapshot install record", record.ErrDamaged, len(b))
	}
	c := &cursor{b: b[4 : len(b)-4]}
	if v := c.u32(); v != incomingVersion {
		return nil, fmt.Errorf("%w: record of an install of version %d, this build knows %d",
			record.ErrFormat, v, incomingVersion)
	}
	r := &incoming{}
	copy(r.id[:], c.take(len(r.id)))
	r.meta.Index = c.u64()
	r.meta.Term = c.u64()
	r.meta.ConfIndex = c.u64()
	if n := c.u32(); n > 0 && n <= maxConfSize {
		r.meta.Conf = append([]byte(nil), c.take(int(n))...)
	} else if n > 0 {
		c.bad = true
	}
	r.db = string(c.take(c.u16()))
	r.files = c.u32()
	r.length = c.u64()
	r.written = c.u64()
	r.step = installStep(c.take(1)[0])
	r.need = c.u16()
	if n := c.u16(); n > 0 {
		r.buf = append([]byte(nil), c.take(n)...)
	}
	r.left = c.u64()
	for n := c.u32(); n > 0 && !c.bad; n-- {
		f := heldFile{name: string(c.take(c.u16())), size: c.u64()}
		copy(f.sum[:], c.take(len(f.sum)))
		f.done = c.take(1)[0] == 1
		r.have = append(r.have, f)
	}
	if c.bad || len(c.b) != 0 {
		return nil, fmt.Errorf("%w: record of an install has a wrong length", record.ErrDamaged)
	}
	if err := r.check(); err != nil {
		return nil, err
	}
	return r, nil
}

func badIncoming(format string, args ...any) error {
	return fmt.Errorf("%w: record of an install: %s", record.ErrDamaged, fmt.Sprintf(format, args...))
}

// inFile reports whether the last file is still being received.
func (r *incoming) open() bool { return r.step == stepFileData || r.step == stepFileSum }

// validate checks that the fields of a record are consistent, which resumeInstall relies on.
func (r *incoming) check() error {
	_, named := generation(r.db, dbPrefix)
	have := uint64(len(r.have))
	switch {
	case !named, r.meta.Index == 0, r.id == CheckpointID{}:
		return badIncoming("directory %q, index %d, id %x", r.db, r.meta.Index, r.id)
	case r.need != r.step.size(r.need):
		return badIncoming("step %d of %d bytes", r.step, r.need)
	case r.files == 0 || r.files > maxStreamFiles || have > uint64(r.files):
		return badIncoming("%d of %d files", have, r.files)
	case len(r.buf) > 0 && len(r.buf) >= r.need, r.open() && have == 0:
		return badIncoming("%d of %d bytes of a part, %d files", len(r.buf), r.need, have)
	case (r.step == stepTrailer) != (!r.open() && have == uint64(r.files)):
		return badIncoming("step %d with %d of %d files", r.step, have, r.files)
	}
	at, err := r.checkFiles()
	if err != nil {
		return err
	}
	if r.step == stepFileName {
		at += fileHeadSize
	}
	at += uint64(len(r.buf))
	if at != r.written || r.written >= r.length {
		return badIncoming("at %d of %d, its files say %d", r.written, r.length, at)
	}
	return nil
}

// checkFiles validates the received files, and returns the stream offset at which their bytes end.
func (r *incoming) checkFiles() (uint64, error) {
	at := uint64(streamHeadSize)
	names := make(map[string]bool, len(r.have))
	for i := range r.have {
		f := &r.have[i]
		writing := i == len(r.have)-1 && r.open()
		if !plainName(f.name) || names[f.name] || f.size > r.length || f.done == writing {
			return 0, badIncoming("file %q", f.name)
		}
		names[f.name] = true
		at += fileHeadSize + uint64(len(f.name)) + f.size
		switch {
		case f.done:
			at += sha256.Size
		case r.left > f.size || r.step == stepFileSum && r.left != 0:
			return 0, badIncoming("%d bytes of %d missing of file %q", r.left, f.size, f.name)
		default:
			at -= r.left
		}
	}
	return at, nil
}

// partSize returns the valid size of the part that a step reads. For a file name it is the given length, limited to the
// valid range. It returns -1 for a step at which progress is never saved.
func (step installStep) size(name int) int {
	switch step {
	case stepFileHead:
		return fileHeadSize
	case stepFileName:
		return min(max(name, 1), maxFileName)
	case stepFileSum, stepTrailer:
		return sha256.Size
	case stepFileData:
		return 0
	default:
		return -1
	}
}
