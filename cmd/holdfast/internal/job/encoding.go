package job

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
)

const byteOrderMark = "\ufeff"

func isUTF16(start []byte) bool {
	return bytes.HasPrefix(start, []byte{0xff, 0xfe}) || bytes.HasPrefix(start, []byte{0xfe, 0xff})
}

// decodeJSON returns JSON that was saved with a byte order mark as plain UTF-8, which is all that workers can parse. Any
// other payload keeps every byte.
func decodeJSON(payload []byte) []byte {
	if text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), payload); err == nil && json.Valid(text) {
		return text
	}
	return payload
}

// decodeLines converts UTF-16 with a byte order mark, as Windows PowerShell writes it, to UTF-8. It waits for the input to
// begin. The reader has a buffer of the given size.
func decodeLines(input io.Reader, size int) *bufio.Reader {
	lines := bufio.NewReaderSize(input, size)
	if start, _ := lines.Peek(2); isUTF16(start) { // the next read gets the error again
		return bufio.NewReaderSize(transform.NewReader(lines, unicode.BOMOverride(transform.Nop)), size)
	}
	return lines
}

// linePayload removes the line ending, and a byte order mark, which concatenated files have on later lines too.
func linePayload(line []byte) []byte {
	line = bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r"))
	return bytes.TrimPrefix(line, []byte(byteOrderMark))
}

// A lineChecker warns once of each sign that the lines are not the intended jobs. None is an error, because a program behind
// "holdfast work" may take any bytes.
type lineChecker struct {
	out    io.Writer
	warned map[string]bool
	// The number of the first line that is not JSON, and whether any begins like an object or an array.
	firstText  int
	beginsJSON bool
}

func (c *lineChecker) check(line []byte, number int) {
	switch {
	case bytes.Contains(bytes.TrimSpace(line), []byte("\r")) && !json.Valid(line):
		c.warn(number, `has carriage returns, which do not end a line, so it becomes one job; "tr '\r' '\n'" converts them`)
		return
	case !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0:
		c.warn(number, `is not text in UTF-8, which the libraries' workers need; "iconv -t UTF-8" converts it`)
		return
	}
	if c.firstText == 0 && !json.Valid(line) {
		c.firstText = number
	}
	c.beginsJSON = c.beginsJSON || bytes.IndexAny(bytes.TrimSpace(line), "{[") == 0
	if c.firstText != 0 && c.beginsJSON {
		c.warn(c.firstText, `is not valid JSON, which the libraries' workers need. Each line becomes a job; `+
			`"jq -c" writes one value per line`)
	}
}

func (c *lineChecker) warn(number int, problem string) {
	if !c.warned[problem] {
		c.warned[problem] = true
		natsclient.Line(c.out, "Warning: line %d %s.", number, problem)
	}
}
