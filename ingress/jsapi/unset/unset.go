package unset

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
)

const (
	// Level is the feature level from which every leader omits marked fields. Below it, the library omits them.
	Level = 17
	// Header is on a coalesced enqueue whose jobs have marked fields. A cluster below Level rejects that message.
	Header = "Holdfast-Unset-Fields"

	mark = " \t\t "
)

// oldRequest matches the requests with which release 0.9.0 reads results.
var oldRequest = regexp.MustCompile(`^\{"(seq": \d+, "follow": true|id": "|seqs": \[|batch": ")`)

// IsOldRequest reports whether the body of JOB.INFO or JOB.RESULTS has the form of release 0.9.0.
func IsOldRequest(body []byte) bool { return oldRequest.Match(body) }

// IsOldPull reports whether the body of a pull has the form of release 0.9.0.
func IsOldPull(body []byte) bool {
	return bytes.Contains(body, []byte(`, "holdfast_coalesce": true, "holdfast_worker": "`))
}

// IsMarked reports whether a value has marked fields. Binary data and indented JSON may contain the mark by chance.
func IsMarked(value []byte) bool {
	marks := bytes.Count(value, []byte(mark))
	return marks > 0 && marks%2 == 0 && !bytes.Contains(value, []byte("\n")) && json.Valid(value)
}

// Omit returns a value without its marked fields. It does not change the argument.
func Omit(value []byte) []byte {
	if !IsMarked(value) {
		return value
	}
	kept := make([]byte, 0, len(value))
	for len(value) > 0 {
		before, rest, _ := bytes.Cut(value, []byte(mark))
		kept = append(kept, before...)
		_, value, _ = bytes.Cut(rest, []byte(mark))
	}
	return kept
}

// Text returns a value, or its start, with all fields but without the marks, for people to read.
func Text(value []byte) string { return strings.ReplaceAll(string(value), mark, "") }

// OmitInSteps returns the lines of a journal without the marked fields in the values of steps. Signals keep theirs, because
// release 0.9.0 reads those marks.
func OmitInSteps(lines []byte) []byte {
	if !bytes.Contains(lines, []byte(mark)) {
		return lines
	}
	kept := make([]byte, 0, len(lines))
	for line := range bytes.Lines(lines) {
		_, entry, _ := bytes.Cut(line, []byte("\t"))
		_, value, _ := bytes.Cut(entry, []byte("\t"))
		if value == nil || !bytes.HasPrefix(entry, []byte(`{"kind":"step",`)) {
			kept = append(kept, line...)
			continue
		}
		kept = append(kept, line[:len(line)-len(value)]...)
		kept = append(kept, Omit(bytes.TrimSuffix(value, []byte("\n")))...)
		kept = append(kept, '\n')
	}
	return kept
}
