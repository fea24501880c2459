package jsapi

import (
	"bytes"
	"iter"
	"slices"
)

// isHoldfastHeader reports whether a header line or name begins with "Holdfast-" in any case, or with "Holdfast_" or
// "Holdfast.", which are likely misspellings of it.
func isHoldfastHeader(line []byte) bool {
	const n = len("holdfast")
	return len(line) > n && (line[n] == '-' || line[n] == '_' || line[n] == '.') &&
		bytes.EqualFold(line[:n], []byte("holdfast"))
}

// parseHoldfast reads a line for which isHoldfastHeader holds. Of several ack levels the strongest counts, because a
// client's map of headers decides the order of two spellings. An invalid level outranks all and is rejected later.
func (h *PublishHeaders) parseHoldfast(line []byte) {
	name, value, ok := bytes.Cut(line, []byte(":"))
	if !ok {
		return
	}
	if !bytes.EqualFold(name, []byte(HdrHoldfastAck)) {
		h.UnknownHoldfast = true
		return
	}
	value = trimSpaces(value)
	isStronger := len(value) > 0 && rankAck(value) > rankAck(h.HoldfastAck)
	if len(h.HoldfastAck) == 0 || isStronger {
		h.HoldfastAck = slices.Clip(value)
	}
}

// rankAck orders the values of Holdfast-Ack by strength, with invalid values above all levels.
func rankAck(value []byte) AckLevel {
	if level := lookupAckLevel(value); level != LevelUnset {
		return level
	}
	return LevelQuorum + 1
}

// UnknownHoldfastHeaders yields the names of the headers in hdr that have Holdfast's prefix but no effect on a plain
// stream.
func UnknownHoldfastHeaders(hdr []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, rest := CutLine(hdr); len(rest) > 0; {
			var line []byte
			line, rest = CutLine(rest)
			key, _, ok := bytes.Cut(line, []byte(":"))
			if ok && isHoldfastHeader(key) && !bytes.EqualFold(key, []byte(HdrHoldfastAck)) && !yield(key) {
				return
			}
		}
	}
}

// UnknownHoldfastHeader returns the name of the first header in hdr that has Holdfast's prefix but no effect, and a
// hint for its sender. Both are empty if there is none.
func UnknownHoldfastHeader(hdr []byte) (name, hint string) {
	for key := range UnknownHoldfastHeaders(hdr) {
		if JobHeaderAccepts("Holdfast-"+string(key[len("holdfast-"):])) != "" {
			return string(key), "it takes effect only on a job queue, " +
				"which is a stream created with the metadata holdfast.jobs=true"
		}
		return string(key), "the header that selects an ack level is " + HdrHoldfastAck
	}
	return "", ""
}
