package job

import (
	"bytes"
	"encoding/json"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

// decodeJSON returns JSON that was saved with a byte order mark as plain UTF-8, which is all that workers can parse. Any
// other payload keeps every byte.
func decodeJSON(payload []byte) []byte {
	if text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), payload); err == nil && json.Valid(text) {
		return text
	}
	return payload
}

// decodeText drops a byte order mark, and converts the UTF-16 of Windows PowerShell to UTF-8.
func decodeText(input io.Reader) io.Reader {
	return transform.NewReader(input, unicode.BOMOverride(transform.Nop))
}

// linePayload removes the line ending.
func linePayload(line []byte) []byte {
	return bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r"))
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
