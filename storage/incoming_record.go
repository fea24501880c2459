package storage

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// installRecord is the content of the file INCOMING: the progress of an unfinished Install.
type installRecord struct {
	id     CheckpointID
	meta   SnapshotMeta
	dbName string // the directory that receives the files

	// From the header of the checkpoint stream.
	fileCount uint32
	length    uint64

	// The state of the parser; see the same fields of Install.
	written       uint64
	step          installStep
	partSize      int
	partBytes     []byte
	fileBytesLeft uint64
	received      []receivedFile
}

// receivedFile is a file of an install. Only the last one can be incomplete.
type receivedFile struct {
	name string
	size uint64
	done bool
	sum  [sha256.Size]byte // set once done is
}

func (r *installRecord) marshal() []byte {
	b := binary.BigEndian.AppendUint32([]byte(incomingMagic), incomingVersion)
	b = append(b, r.id[:]...)
	for _, v := range [...]uint64{r.meta.Index, r.meta.Term, r.meta.ConfIndex} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(r.meta.Conf)))
	b = append(b, r.meta.Conf...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(r.dbName)))
	b = append(b, r.dbName...)
	b = binary.BigEndian.AppendUint32(b, r.fileCount)
	b = binary.BigEndian.AppendUint64(b, r.length)
	b = binary.BigEndian.AppendUint64(b, r.written)
	b = append(b, byte(r.step))
	b = binary.BigEndian.AppendUint16(b, uint16(r.partSize))
	b = binary.BigEndian.AppendUint16(b, uint16(len(r.partBytes)))
	b = append(b, r.partBytes...)
	b = binary.BigEndian.AppendUint64(b, r.fileBytesLeft)
	b = binary.BigEndian.AppendUint32(b, uint32(len(r.received)))
	for i := range r.received {
		f := &r.received[i]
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

// parseIncoming decodes the output of marshal. The error wraps record.ErrFormat for an unknown version, and
// record.ErrDamaged for any other invalid input.
func parseIncoming(b []byte) (*installRecord, error) {
	const minSize = 4 + 4 + 4 // magic, version, checksum
	if len(b) < minSize || string(b[:4]) != incomingMagic ||
		castagnoliSum(b[:len(b)-4]) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return nil, fmt.Errorf("%w: %d bytes are not a snapshot install record", record.ErrDamaged, len(b))
	}
	c := codec.Reader{Rest: b[4 : len(b)-4]}
	if v := c.BigEndian(4); v != incomingVersion {
		return nil, fmt.Errorf("%w: record of an install of version %d, this build knows %d",
			record.ErrFormat, v, incomingVersion)
	}
	r := &installRecord{}
	copy(r.id[:], c.Take(uint64(len(r.id))))
	r.meta.Index = c.BigEndian(8)
	r.meta.Term = c.BigEndian(8)
	r.meta.ConfIndex = c.BigEndian(8)
	if n := c.BigEndian(4); n > 0 && n <= maxConfSize {
		r.meta.Conf = append([]byte(nil), c.Take(n)...)
	} else if n > 0 {
		c.Fail()
	}
	r.dbName = string(c.Take(c.BigEndian(2)))
	r.fileCount = uint32(c.BigEndian(4))
	r.length = c.BigEndian(8)
	r.written = c.BigEndian(8)
	r.step = installStep(c.BigEndian(1))
	r.partSize = int(c.BigEndian(2))
	if n := c.BigEndian(2); n > 0 {
		r.partBytes = append([]byte(nil), c.Take(n)...)
	}
	r.fileBytesLeft = c.BigEndian(8)
	for n := c.BigEndian(4); n > 0 && !c.Failed; n-- {
		f := receivedFile{name: string(c.Take(c.BigEndian(2))), size: c.BigEndian(8)}
		copy(f.sum[:], c.Take(uint64(len(f.sum))))
		f.done = c.BigEndian(1) == 1
		r.received = append(r.received, f)
	}
	if !c.Complete() {
		return nil, fmt.Errorf("%w: record of an install has a wrong length", record.ErrDamaged)
	}
	if err := r.validate(); err != nil {
		return nil, err
	}
	return r, nil
}

func badIncoming(format string, args ...any) error {
	return fmt.Errorf("%w: record of an install: %s", record.ErrDamaged, fmt.Sprintf(format, args...))
}

// inFile reports whether the last file is still being received.
func (r *installRecord) inFile() bool { return r.step == stepFileData || r.step == stepFileSum }

// validate checks that the fields of a record are consistent, which resumeInstall relies on.
func (r *installRecord) validate() error {
	_, validName := parseDirNumber(r.dbName, dbPrefix)
	received := uint64(len(r.received))
	switch {
	case !validName, r.meta.Index == 0, r.id == CheckpointID{}:
		return badIncoming("directory %q, index %d, id %x", r.dbName, r.meta.Index, r.id)
	case r.partSize != r.step.partSize(r.partSize):
		return badIncoming("step %d of %d bytes", r.step, r.partSize)
	case r.fileCount == 0 || r.fileCount > maxStreamFiles || received > uint64(r.fileCount):
		return badIncoming("%d of %d files", received, r.fileCount)
	case len(r.partBytes) > 0 && len(r.partBytes) >= r.partSize, r.inFile() && received == 0:
		return badIncoming("%d of %d bytes of a part, %d files", len(r.partBytes), r.partSize, received)
	case (r.step == stepTrailer) != (!r.inFile() && received == uint64(r.fileCount)):
		return badIncoming("step %d with %d of %d files", r.step, received, r.fileCount)
	}
	at, err := r.checkFiles()
	if err != nil {
		return err
	}
	if r.step == stepFileName {
		at += fileHeadSize
	}
	at += uint64(len(r.partBytes))
	if at != r.written || r.written >= r.length {
		return badIncoming("at %d of %d, its files say %d", r.written, r.length, at)
	}
	return nil
}

// checkFiles validates the received files, and returns the stream offset at which their bytes end.
func (r *installRecord) checkFiles() (uint64, error) {
	at := uint64(streamHeadSize)
	names := make(map[string]bool, len(r.received))
	for i := range r.received {
		f := &r.received[i]
		writing := i == len(r.received)-1 && r.inFile()
		if !isSafeFileName(f.name) || names[f.name] || f.size > r.length || f.done == writing {
			return 0, badIncoming("file %q", f.name)
		}
		names[f.name] = true
		at += fileHeadSize + uint64(len(f.name)) + f.size
		sumBeforeEnd := r.step == stepFileSum && r.fileBytesLeft != 0
		switch {
		case f.done:
			at += sha256.Size
		case r.fileBytesLeft > f.size || sumBeforeEnd:
			return 0, badIncoming("%d bytes of %d missing of file %q", r.fileBytesLeft, f.size, f.name)
		default:
			at -= r.fileBytesLeft
		}
	}
	return at, nil
}

// partSize returns the valid size of the part that a step reads. For a file name it is the given length, limited to the
// valid range. It returns -1 for a step at which progress is never saved.
func (step installStep) partSize(nameLength int) int {
	switch step {
	case stepFileHead:
		return fileHeadSize
	case stepFileName:
		return min(max(nameLength, 1), maxFileName)
	case stepFileSum, stepTrailer:
		return sha256.Size
	case stepFileData:
		return 0
	default:
		return -1
	}
}
