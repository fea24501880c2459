package control

import (
	"bytes"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/errortext"
)

const (
	// maxSearchText is the longest text of a search, and maxSearchedBytes how much of a payload is compared with it.
	maxSearchText    = 256
	maxSearchedBytes = 1 << 20
	// earlierError is what the console shows before an error that a job has got past.
	earlierError = "earlier error: "
)

// indentedLine finds the frames of a stack. A word in their source code, such as "timeout", is not why a job has failed.
var indentedLine = regexp.MustCompile(`\n[ \t].*`)

// textFinder searches for a text, ignoring case. The zero value matches everything.
type textFinder struct{ text, buffer []byte }

func newTextFinder(text string) (textFinder, *jsapi.Error) {
	if len(text) > maxSearchText {
		return textFinder{}, badRequest("the text has %d bytes: search for at most %d", len(text), maxSearchText)
	}
	lower := appendLower(nil, []byte(text), false)
	if rest, _ := bytes.CutPrefix(lower, []byte(earlierError)); len(rest) > 0 {
		lower = rest
	}
	return textFinder{text: lower}, nil
}

// inJob reports whether the text is in a job's payload or errors.
func (f *textFinder) inJob(payload []byte, errs []jsapi.JobError) bool {
	return len(f.text) == 0 || f.inBytes(payload) || slices.ContainsFunc(errs, f.inError)
}

func (f *textFinder) inError(e jsapi.JobError) bool {
	return f.inBytes([]byte(e.Text)) || f.inListedLine(e)
}

// inListedLine reports whether the text is in an error as a list shows it.
func (f *textFinder) inListedLine(e jsapi.JobError) bool {
	console, commands := errortext.Lines(e.Reason, e.Text)
	return f.inBytes([]byte(console)) || f.inBytes([]byte(commands))
}

// inCause is inError without the error's stack.
func (f *textFinder) inCause(e jsapi.JobError) bool {
	return f.inBytes(indentedLine.ReplaceAll([]byte(e.Text), nil)) || f.inListedLine(e)
}

// placeIn returns the first place in which a job has the text, or "". The finder must have a text.
func (f *textFinder) placeIn(payload []byte, job *jsapi.JobInfo) jsapi.TextPlace {
	switch n := len(job.Errors); {
	case n > 0 && job.Failing() && f.inCause(job.Errors[n-1]):
		return jsapi.InCurrentError
	case f.inJob(nil, job.Errors):
		return jsapi.InEarlierError
	case f.inBytes(payload):
		return jsapi.InArguments
	}
	return ""
}

// inBytes reports whether data contains the text. It also tries data with its JSON escapes decoded, because encoders
// differ in the characters that they escape.
func (f *textFinder) inBytes(data []byte) bool {
	data = data[:min(len(data), maxSearchedBytes)]
	contains := func(unescape bool) bool {
		f.buffer = appendLower(slices.Grow(f.buffer[:0], len(data)), data, unescape)
		return bytes.Contains(f.buffer, f.text)
	}
	return contains(false) || (bytes.IndexByte(data, '\\') >= 0 && contains(true))
}

func appendLower(dst, data []byte, unescape bool) []byte {
	for len(data) > 0 {
		r, size := rune(data[0]), 1
		switch {
		case r == '\\' && unescape:
			r, size = decodeEscape(data)
			r = unicode.ToLower(r)
		case r >= utf8.RuneSelf:
			r, size = utf8.DecodeRune(data)
			if size > 1 { // binary data has no case
				r = unicode.ToLower(r)
			}
		case 'A' <= r && r <= 'Z':
			r += 'a' - 'A'
		}
		dst, data = utf8.AppendRune(dst, r), data[size:]
	}
	return dst
}

// decodeEscape decodes the JSON escape at the start of data, or else returns its backslash.
func decodeEscape(data []byte) (r rune, size int) {
	const unitSize = len(`\u0000`)
	unit := func(b []byte) (rune, bool) {
		if len(b) < unitSize || !bytes.HasPrefix(b, []byte(`\u`)) {
			return 0, false
		}
		n, err := strconv.ParseUint(string(b[2:unitSize]), 16, 16)
		return rune(n), err == nil
	}
	if r, ok := unit(data); ok {
		if !utf16.IsSurrogate(r) {
			return r, unitSize
		}
		if low, ok := unit(data[unitSize:]); ok {
			return utf16.DecodeRune(r, low), 2 * unitSize
		}
	} else if len(data) > 1 {
		if i := strings.IndexByte(`"\/nrt`, data[1]); i >= 0 {
			return rune("\"\\/\n\r\t"[i]), 2
		}
	}
	return '\\', 1
}
