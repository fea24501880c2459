package seglog

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// batchVisitor is called for each batch of a segment once the whole batch is verified. recs is valid during the call.
type batchVisitor func(h batchHeader, recs []record) error

// scanResult describes the end of a segment's valid content.
type scanResult struct {
	end    int64
	chain  uint32
	sealed bool
	// torn is set when the bytes at end are an unfinished batch of this use.
	torn bool
	// tornRecords is the record count in the torn batch's header, or 0 if the header is torn too.
	tornRecords int
}

// scanner verifies one segment file.
type scanner struct {
	window readWindow
	listed listEntry
	isLast bool
	visit  batchVisitor

	pos     int64
	chain   uint32
	records []record
}

// scanSegment verifies the file of a listed segment from its first batch to its end, and calls visit for each batch.
// "Torn or corrupt" in doc.go has the rule that distinguishes corruption from a torn write.
func scanSegment(seg *segment, listed listEntry, last bool, visit batchVisitor) (scanResult, error) {
	size, err := fileSize(seg.file, seg.name)
	if err != nil {
		return scanResult{}, err
	}
	if size < seg.size {
		// A segment gets its name and its place in the list only after its full size was synced.
		return scanResult{}, corruptionAt(seg.name, size, "file is shorter than its %d bytes", seg.size)
	}
	s := &scanner{
		window: readWindow{file: seg.file, name: seg.name, size: seg.size},
		listed: listed, isLast: last, visit: visit, pos: segmentHeaderSize, chain: chainSeed(seg.useID),
	}
	return s.scanBatches()
}

func fileSize(f vfs.File, name string) (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, &DamageError{File: name, Reason: "cannot be examined", Cause: err}
	}
	return info.Size(), nil
}

func (s *scanner) scanBatches() (scanResult, error) {
	for {
		if s.pos == s.listed.end && s.chain != s.listed.chain {
			return scanResult{}, s.listMismatchError()
		}
		if s.pos == s.listed.end && !s.isLast {
			return scanResult{end: s.pos, chain: s.chain}, nil
		}
		h, chain, err := s.readBatch()
		if err != nil {
			return s.classifyInvalid(h, err)
		}
		if h.prev != s.chain {
			return scanResult{}, corruptionAt(s.window.name, s.pos, "intact batch does not continue its predecessor")
		}
		next := alignUp(s.pos + batchHeaderSize + h.length)
		if s.pos < s.listed.end && (next > s.listed.end || h.kind == batchSeal) {
			return scanResult{}, s.listMismatchError()
		}
		if err := s.visit(h, s.records); err != nil {
			return scanResult{}, err
		}
		if h.kind == batchSeal {
			return s.checkAfterSeal()
		}
		s.pos, s.chain = next, chain
	}
}

func (s *scanner) listMismatchError() error {
	return corruptionAt(s.window.name, s.pos, "content differs from what the segment list recorded")
}

// readBatch decodes the batch at pos into records, and returns the chain value after it. It returns the header even if
// the records are invalid.
func (s *scanner) readBatch() (batchHeader, uint32, error) {
	b, err := s.window.bytesAt(s.pos, batchHeaderSize)
	if err != nil {
		return batchHeader{}, 0, err
	}
	h, err := decodeBatchHeader(b, s.listed.useID, s.pos)
	if err != nil {
		if len(b) >= 8 && le.Uint64(b) == s.listed.useID {
			h.kind = batchRecords // a torn header; shows classifyInvalid that a write began here
		}
		return h, 0, err
	}
	padded := alignUp(h.length)
	body, err := s.window.bytesAt(s.pos+batchHeaderSize, padded)
	if err != nil {
		return h, 0, err
	}
	if int64(len(body)) < padded {
		return h, 0, errShort
	}
	for _, c := range body[h.length:] {
		if c != 0 {
			return h, 0, errPadding
		}
	}
	var chain uint32
	s.records, chain, err = decodeRecords(h, body[:h.length], s.records[:0])
	return h, chain, err
}

// classifyInvalid decides whether the invalid bytes at pos are corruption, a torn write, or the unused rest of the file.
func (s *scanner) classifyInvalid(h batchHeader, cause error) (scanResult, error) {
	if _, ok := errors.AsType[*DamageError](cause); ok || !isFormatError(cause) {
		return scanResult{}, cause
	}
	if s.pos < s.listed.end || !s.isLast {
		return scanResult{}, corruptionAt(s.window.name, s.pos, "%v, before the recorded end %d", cause, s.listed.end)
	}
	later, found, err := s.findLaterBatch()
	if err != nil {
		return scanResult{}, err
	}
	if found {
		return scanResult{}, corruptionAt(s.window.name, s.pos, "%v, and a later batch exists at %d", cause, later)
	}
	res := scanResult{end: s.pos, chain: s.chain, torn: h.kind != 0, tornRecords: int(h.count)}
	if h.kind == batchSeal {
		res.torn, res.tornRecords = false, 0 // a torn seal holds no entries; it only leaves the log unsealed
	}
	return res, nil
}

// checkAfterSeal ends the scan at a seal, which no batch may follow.
func (s *scanner) checkAfterSeal() (scanResult, error) {
	later, found, err := s.findLaterBatch()
	if err != nil {
		return scanResult{}, err
	}
	if found {
		return scanResult{}, corruptionAt(s.window.name, s.pos, "seal is followed by a batch at %d", later)
	}
	return scanResult{end: s.pos, chain: s.chain, sealed: true}, nil
}

// findLaterBatch searches the file after pos for a valid batch header of this use. Such a header proves that the bytes at
// pos were once durable, because a batch is written only after its predecessor was synced.
func (s *scanner) findLaterBatch() (at int64, found bool, err error) {
	var use [8]byte
	le.PutUint64(use[:], s.listed.useID)
	for off := s.pos + batchAlign; off+batchHeaderSize <= s.window.size; {
		b, err := s.window.bytesAt(off, windowSize)
		if err != nil {
			return 0, false, err
		}
		for i := 0; ; {
			k := bytes.Index(b[i:], use[:])
			if k < 0 {
				break
			}
			i += k
			if at := off + int64(i); at%batchAlign == 0 {
				if _, err := decodeBatchHeader(b[i:], s.listed.useID, at); err == nil {
					return at, true, nil
				}
			}
			i++
		}
		// Overlap, so that a header across two windows is seen whole in the second.
		off += max(int64(len(b))-batchHeaderSize, batchAlign) &^ (batchAlign - 1)
	}
	return 0, false, nil
}

// isFormatError reports whether err is a decoding error, not an I/O error.
func isFormatError(err error) bool {
	for _, e := range []error{
		errShort, errUse, errOffset, errHeaderCRC, errRecordCRC, errShape, errBody, errPadding,
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// readSegmentHeader reads and verifies the first bytes of a segment file.
func readSegmentHeader(f vfs.File, name string) (segmentHeader, error) {
	var b [segmentHeaderSize]byte
	if err := readAt(f, name, b[:], 0); err != nil {
		return segmentHeader{}, err
	}
	return decodeSegmentHeader(name, b[:])
}
