package streamcopy

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/s2"

	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	magic = "NATSARC1"
	// legacyMagic begins the tar file that servers before 2.15 write: the name of its first member.
	legacyMagic = "meta.inf"

	stateEntry     = "state.json"
	consumerPrefix = "consumers/"

	// blockSize is how much of the archive is compressed at a time.
	blockSize = 256 << 10
	// maxDocument bounds a JSON entry. A consumer needs about 70 bytes for each unacknowledged message.
	maxDocument = 64 << 20
)

var (
	errTruncated = errors.New("the archive is truncated; use another copy")
	errLegacy    = errors.New(`the archive has the format of nats-server 2.14 or earlier; ` +
		`restore it into nats-server 2.15 and back it up again, or use "holdfast import"`)
)

func corruptf(format string, args ...any) error {
	return fmt.Errorf("the archive is corrupt: %s; use another copy", fmt.Sprintf(format, args...))
}

// archiveWriter encodes an archive.
type archiveWriter struct {
	out  *s2.Writer
	head []byte // starts as the magic, which precedes the first entry
}

func newArchiveWriter(w io.Writer) *archiveWriter {
	return &archiveWriter{out: s2.NewWriter(w, s2.WriterConcurrency(1), s2.WriterBlockSize(blockSize)), head: []byte(magic)}
}

func (w *archiveWriter) writeEntry(m *record.Message) error {
	head := binary.AppendUvarint(w.head, uint64(len(m.Subject)))
	head = binary.AppendVarint(head, m.Time)
	for _, n := range [...]uint64{m.Seq, uint64(len(m.Header)), uint64(len(m.Payload))} {
		head = binary.AppendUvarint(head, n)
	}
	head = append(head, m.Subject...)
	w.head = head[:0]
	for _, part := range [...][]byte{head, m.Header, m.Payload} {
		if _, err := w.out.Write(part); err != nil {
			return err
		}
	}
	return nil
}

func (w *archiveWriter) writeDocument(name string, now int64, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if len(b) > maxDocument {
		return fmt.Errorf("%s needs more than %d MiB; back up with --no-consumers", name, maxDocument>>20)
	}
	return w.writeEntry(&record.Message{Subject: name, Time: now, Payload: b})
}

// close writes the last entry, and what is still buffered.
func (w *archiveWriter) close() error {
	if err := w.writeEntry(&record.Message{}); err != nil {
		return err
	}
	return w.out.Close()
}

// archiveReader decodes an archive. It checks every length before it allocates.
type archiveReader struct{ in *bufio.Reader }

// entry is an entry up to its name.
type entry struct {
	name                 string
	time                 int64
	seq, header, payload uint64
}

func newArchiveReader(r io.Reader) (*archiveReader, error) {
	a := &archiveReader{in: bufio.NewReader(s2.NewReader(r))}
	switch b, err := a.readBytes(uint64(len(magic))); {
	case err != nil:
		return nil, err
	case string(b) == legacyMagic:
		return nil, errLegacy
	case string(b) != magic:
		return nil, errors.New(`the file is not an archive of "nats stream backup"`)
	}
	return a, nil
}

// interruptedError is an error of the transfer, as opposed to one of the archive.
type interruptedError string

func (e interruptedError) Error() string { return string(e) }

func describeReadError(err error) error {
	if _, interrupted := errors.AsType[interruptedError](err); interrupted || err == nil {
		return err
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errTruncated
	}
	return fmt.Errorf("the archive is truncated or corrupt (%w); use another copy", err)
}

func (a *archiveReader) readBytes(n uint64) ([]byte, error) {
	b := make([]byte, n)
	_, err := io.ReadFull(a.in, b)
	return b, describeReadError(err)
}

func (a *archiveReader) readEntry() (e entry, err error) {
	nameLen, err := binary.ReadUvarint(a.in)
	if err == nil {
		e.time, err = binary.ReadVarint(a.in)
	}
	for _, n := range [...]*uint64{&e.seq, &e.header, &e.payload} {
		if err == nil {
			*n, err = binary.ReadUvarint(a.in)
		}
	}
	switch {
	case err != nil:
		return e, describeReadError(err)
	case nameLen > record.MaxSubject:
		return e, corruptf("an entry has a name of %d bytes", nameLen)
	}
	name, err := a.readBytes(nameLen)
	e.name = string(name)
	return e, err
}

// readDocument decodes the next entry, whose name must begin with prefix, and returns the rest of the name.
func (a *archiveReader) readDocument(prefix string, v any) (string, error) {
	e, err := a.readEntry()
	rest, found := strings.CutPrefix(e.name, prefix)
	switch {
	case err != nil:
		return "", err
	case !found || e.seq != 0 || e.header != 0:
		return "", corruptf("expected %s, found %.100q", prefix, e.name)
	case e.payload > maxDocument:
		return "", fmt.Errorf("%.100q is larger than %d MiB; back up with --no-consumers", e.name, maxDocument>>20)
	}
	b, err := a.readBytes(e.payload)
	if err != nil {
		return "", err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return "", corruptf("%.100q: %.200v", e.name, err)
	}
	return rest, nil
}

// readMessage returns the next message, or nil at the end of the archive.
func (a *archiveReader) readMessage(maxPayload uint64) (*record.Message, error) {
	e, err := a.readEntry()
	switch {
	case err != nil:
		return nil, err
	case e == entry{}:
		return nil, a.readEnd()
	case e.header > maxPayload || e.payload > maxPayload-e.header:
		return nil, fmt.Errorf("message %d is larger than max_payload of %d bytes; raise it to that of the source",
			e.seq, maxPayload)
	}
	b, err := a.readBytes(e.header + e.payload)
	m := &record.Message{Seq: e.seq, Time: e.time, Subject: e.name, Payload: b[e.header:]}
	if e.header > 0 {
		m.Header = b[:e.header:e.header]
	}
	return m, err
}

func (a *archiveReader) readEnd() error {
	switch _, err := a.in.ReadByte(); {
	case err == nil:
		return corruptf("data follows its last entry")
	case errors.Is(err, io.EOF):
		return nil
	default:
		return describeReadError(err)
	}
}
