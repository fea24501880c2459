package seglog

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// SegmentReport is the result of Check for one listed segment.
type SegmentReport struct {
	// File is the full path. Number and Use are the segment number and use ID in its header.
	File        string
	Number, Use uint64
	// Size is the file's size, and End the offset at which its valid batches end.
	Size, End int64
	// Batches and Entries count the verified ones, including entries that were truncated later.
	Batches, Entries int
}

// Report is the result of Check.
type Report struct {
	// Segments are the listed segments up to the first corrupt one, oldest first.
	Segments []SegmentReport
	// FirstIndex, LastIndex and LastTerm are 0 for an empty log.
	FirstIndex, LastIndex, LastTerm uint64
	// Term, VotedTerm and Candidate are the stored vote.
	Term, VotedTerm uint64
	Candidate       []byte
	// TruncationTerm is that of the newest suffix truncation or reset.
	TruncationTerm uint64
	// SealPayload is the newest seal payload.
	SealPayload []byte
	// Sealed is true if a seal follows the last batch. Torn is true if an incomplete batch follows it, which Open will
	// truncate.
	Sealed, Torn bool
}

// Check verifies a whole log without changing it. No process may have the log open. A log that does not exist yet gives
// an empty report. The error is the one that Open would return; the report then describes the intact part before the
// corruption.
func Check(fs vfs.FS, dir string) (Report, error) {
	c := &checkWatcher{}
	ld, err := loadLog(fs, dir, c)
	defer ld.close()
	return c.buildReport(ld), err
}

// checkWatcher is a loadWatcher that collects a SegmentReport for each segment.
type checkWatcher struct {
	reports []SegmentReport
}

func (c *checkWatcher) onSegment(seg *segment, _ listEntry) {
	c.reports = append(c.reports, SegmentReport{
		File: seg.name, Number: seg.number, Use: seg.useID, Size: seg.size,
	})
}

func (c *checkWatcher) onBatch(h batchHeader, recs []record) {
	r := &c.reports[len(c.reports)-1]
	r.End = h.offset
	if h.kind == batchSeal {
		return
	}
	r.End = alignUp(h.offset + batchHeaderSize + h.length)
	r.Batches++
	for i := range recs {
		if recs[i].kind == recordEntry {
			r.Entries++
		}
	}
}

func (c *checkWatcher) buildReport(ld *replayResult) Report {
	st := &ld.state
	for i := range c.reports {
		c.reports[i].End = max(c.reports[i].End, segmentHeaderSize)
	}
	return Report{
		Segments:   c.reports,
		FirstIndex: st.first, LastIndex: st.last, LastTerm: st.lastTerm(),
		Term: st.vote.term, VotedTerm: st.vote.votedTerm, Candidate: slices.Clone(st.vote.candidate),
		TruncationTerm: st.truncTerm, SealPayload: slices.Clone(st.payload),
		Sealed: ld.end.sealed, Torn: ld.end.torn,
	}
}

// Dump writes a readable listing of the files, batches and records of a log, without changing it. No process may have the
// log open. Payloads are shown by their length. Corruption ends the listing, and is both its last line and the returned
// error.
func Dump(fs vfs.FS, dir string, w io.Writer) error {
	d := &dumper{w: w}
	ld, err := loadLog(fs, dir, d)
	defer ld.close()
	for _, name := range ld.unlisted {
		d.printLine("unlisted %s", name)
	}
	if err != nil {
		d.printLine("error %v", err)
		return errors.Join(err, d.err)
	}
	st := &ld.state
	d.printLine("log %d..%d last term %d, term %d, vote %q in term %d, truncation term %d, sealed %t, torn %t",
		st.first, st.last, st.lastTerm(), st.vote.term, st.vote.candidate, st.vote.votedTerm, st.truncTerm,
		ld.end.sealed, ld.end.torn)
	return d.err
}

// dumper is a loadWatcher that prints the listing of Dump. It stops at the first write error.
type dumper struct {
	w   io.Writer
	err error
}

func (d *dumper) printLine(format string, args ...any) {
	if d.err == nil {
		_, d.err = fmt.Fprintf(d.w, format+"\n", args...)
	}
}

func (d *dumper) onSegment(seg *segment, listed listEntry) {
	d.printLine("segment %s use %016x size %d listed end %d chain %08x", seg.name, seg.useID, seg.size, listed.end,
		listed.chain)
}

func (d *dumper) onBatch(h batchHeader, recs []record) {
	kind := "batch"
	if h.kind == batchSeal {
		kind = "seal"
	}
	d.printLine("  %8d %s of %d bytes, %d records, after chain %08x", h.offset, kind, h.length, h.count, h.prev)
	for i := range recs {
		d.printLine("  %8d   %s", h.offset+batchHeaderSize+recs[i].offset, recs[i].dumpText())
	}
}

// dumpText returns the record's line in a dump.
func (r *record) dumpText() string {
	switch r.kind {
	case recordEntry:
		if e, err := r.decodeEntry(); err == nil {
			return fmt.Sprintf("entry %d term %d type %d at %s ext %d data %d", e.Index, e.Term, e.Type,
				time.Unix(0, e.AppendedAt).UTC().Format(time.RFC3339Nano), len(e.Ext), len(e.Data))
		}
	case recordHead:
		if h, err := r.decodeHead(); err == nil {
			return fmt.Sprintf("head %d..%d last term %d, term %d, vote %q in term %d, "+
				"truncation term %d, payload %d", h.first, h.last, h.lastTerm,
				h.vote.term, h.vote.candidate, h.vote.votedTerm, h.truncTerm, len(h.payload))
		}
	case recordVote:
		if v, err := r.decodeVote(); err == nil {
			return fmt.Sprintf("vote term %d, vote %q in term %d", v.term, v.candidate, v.votedTerm)
		}
	case recordTruncateSuffix:
		from, err1 := r.decodeNumber(0, 2)
		term, err2 := r.decodeNumber(1, 2)
		if err1 == nil && err2 == nil {
			return fmt.Sprintf("truncate-suffix from %d in term %d", from, term)
		}
	case recordTruncatePrefix:
		if first, err := r.decodeNumber(0, 1); err == nil {
			return fmt.Sprintf("truncate-prefix, first is %d", first)
		}
	case recordReset:
		if term, err := r.decodeNumber(0, 1); err == nil {
			return fmt.Sprintf("reset in term %d", term)
		}
	case recordPayload:
		return fmt.Sprintf("payload %d", len(r.body))
	}
	return fmt.Sprintf("malformed record of kind %d with %d bytes", r.kind, len(r.body))
}
