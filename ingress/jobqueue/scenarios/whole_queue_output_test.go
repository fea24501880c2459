package scenarios_test

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// This file adds the output of jobs to a queueTrial.

// withOutput adds lines to the headers of most replies. A value names its delivery and its number, and some are repeats.
func (r *queueTrial) withOutput(ackSubject string, headers []string) []string {
	if r.oneIn(4) {
		return headers
	}
	at := max(r.emitted[ackSubject]-r.rng.IntN(2), 0)
	var lines []m
	for i := range r.rng.IntN(4) {
		value := fmt.Sprint(ackSubject, " ", at+i, " ", strings.Repeat("v", pick(r, 0, 0, 0, 800)))
		once := m{"topic": "once", "value": value, "once": fmt.Sprintf("%012d", r.rng.IntN(3))}
		lines = append(lines, pick(r, token("", value), token("", value), token("step", value), logLine(value), once, voidOf("step")))
	}
	r.emitted[ackSubject] = at + len(lines)
	return append(slices.Clip(headers), emitting(at, pick(r, "", "step"), lines...)...)
}

// followJob lets the follower of a job catch up. It must then have the same lines as a new one, no line twice, and the lines
// outside steps of only one run.
func (r *queueTrial) followJob(seq uint64) {
	if r.followers[seq] == nil || r.followers[seq].last.Error != nil {
		r.followers[seq] = &follower{seq: seq}
	}
	r.note("job %d is followed", seq)
	f, fresh := r.followers[seq].catchUp(r.node), r.follow(seq)
	if f.last.Error == nil && !fresh.gap && fmt.Sprint(f.lines) != fmt.Sprint(fresh.lines) {
		r.fail("the follower of job %d has %v, but a new one %v", seq, f.lines, fresh.lines)
	}
	seen, runs := map[string]bool{}, map[string]bool{}
	for _, line := range f.lines {
		if line.Type != "" {
			continue
		}
		words := strings.Fields(string(line.Value))
		if line.Topic == "token" && line.Step == "" {
			runs[words[0]] = true
		}
		if seen[words[0]+" "+words[1]] || len(runs) > 1 {
			r.fail("the follower of job %d has the line %q, and the runs %v", seq, words[:2], runs)
		}
		seen[words[0]+" "+words[1]] = true
	}
}

func (r *queueTrial) followAny() {
	if r.held {
		r.request("JOB.INFO.S", m{"seq": r.seq(), "output_after": 0, "wait": "2s"})
	} else {
		r.followJob(r.seq())
	}
}

// checkNoOutputLeft checks that all followers of a drained queue end, and that its output leaves with the records.
func (r *queueTrial) checkNoOutputLeft() {
	for _, seq := range slices.Sorted(maps.Keys(r.followers)) {
		r.followJob(seq)
		if last := r.followers[seq].last; last.End == nil && last.Error == nil {
			r.fail("the follower of job %d does not end", seq)
		}
	}
	r.request("STREAM.PURGE.H", nil)
	pass(11 * time.Second)
	r.check()
	if r.last.outputBytes > 0 {
		r.fail("%d bytes of output are left", r.last.outputBytes)
	}
}

// The kinds of the queue's rows that hold output.
const rowOutputState, rowOutputHead, rowOutputChunk, rowOutputKeys, rowOutputEnded = 192, 193, 194, 195, 196

// checkOutput checks that all output is counted, and belongs to a job that is either stored or listed as ended.
func (r *recount) checkOutput(rows []row) {
	var total, highest, firstEnded uint64
	uncounted, ended, listed := map[uint64]uint64{}, map[uint64]uint64{}, map[uint64]uint64{}
	for _, row := range rows { // in the order of their kinds
		number := func() uint64 { return binary.BigEndian.Uint64(row.key[1:]) }
		switch value := fields(row.value); row.key[0] {
		case rowOutputState:
			total, highest, firstEnded = value.number(), value.number(), value.number()
		case rowOutputHead:
			job, origin, pending, end := r.jobs[number()], value.number(), value.number()&1 != 0, value.number()
			dead := job != nil && job.entry != nil && job.entry.flags&isDead != 0
			r.expect(number() <= highest && (job == nil) == (end != 0), "the output of job %d has the end %d", number(), end)
			r.expect(!pending || (job != nil && !dead), "the output of job %d is still pending", number())
			if end != 0 {
				ended[end] = number()
			}
			value.skip(7)
			size := value.number() + value.number()
			uncounted[origin] -= size
			r.outputBytes += 96 + size + uint64(len(value.take(value.number())))
			for ; len(value) > 0; value.skip(1) {
				r.outputBytes += 10 + uint64(len(value.take(value.number())))
			}
		case rowOutputChunk, rowOutputKeys:
			uncounted[number()] += uint64(len(value))
		case rowOutputEnded:
			r.expect(number() >= firstEnded, "the ended job %d precedes the first", number())
			listed[number()] = value.number()
		}
	}
	maps.DeleteFunc(uncounted, func(_, size uint64) bool { return size == 0 })
	r.expect(total == r.outputBytes && len(uncounted) == 0, "output counts %d bytes for %d and %v", total, r.outputBytes, uncounted)
	r.expect(maps.Equal(ended, listed), "the jobs %v with output have ended, but %v are listed", ended, listed)
}
