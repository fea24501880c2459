package job

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

// decodeText drops a byte order mark, and converts the UTF-16 of Windows PowerShell to UTF-8.
func decodeText(input io.Reader) io.Reader {
	return transform.NewReader(input, unicode.BOMOverride(transform.Nop))
}

// linePayload removes the line ending.
func linePayload(line []byte) []byte {
	return bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r"))
}

// A lineChecker detects lines that are not the intended jobs. Plain text is valid, because a program behind "holdfast work"
// may take any bytes.
type lineChecker struct {
	out    io.Writer
	warned bool
	// The number of the first line that is not JSON, and whether any is an object or an array.
	firstText int
	hasJSON   bool
}

func (c *lineChecker) check(line []byte, number int) error {
	line = bytes.TrimSpace(line)
	isJSON := json.Valid(line)
	switch {
	case !isJSON && bytes.Contains(line, []byte("\r")):
		return fmt.Errorf(`line %d has carriage returns, which do not end a line; "tr '\r' '\n'" converts them`, number)
	case !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0:
		if !c.warned {
			natsclient.Line(c.out, `Warning: line %d is not text in UTF-8, which the libraries' workers need; `+
				`"iconv -t UTF-8" converts it.`, number)
		}
		c.warned = true
		return nil
	case isJSON:
		c.hasJSON = c.hasJSON || bytes.IndexAny(line, "{[") == 0
	case beginsJSON(line) && line[0] == '[':
		return fmt.Errorf(`line %d begins a JSON array that spans several lines. Each line becomes a job, and `+
			`"jq -c '.[]'" writes one element per line; for a single job, leave out --lines`, number)
	case beginsJSON(line):
		return notJSON(number)
	default:
		c.firstText = cmp.Or(c.firstText, number)
	}
	if c.hasJSON && c.firstText != 0 {
		return notJSON(c.firstText)
	}
	return nil
}

// beginsJSON reports whether a line that is not JSON begins like an object, or is the start of an array. Other text may
// begin with a bracket, as in "[INFO] started".
func beginsJSON(line []byte) bool {
	if !bytes.HasPrefix(line, []byte("[")) {
		return bytes.HasPrefix(line, []byte("{"))
	}
	return errors.Is(json.NewDecoder(bytes.NewReader(line)).Decode(new(json.RawMessage)), io.ErrUnexpectedEOF)
}

func notJSON(number int) error {
	return fmt.Errorf(`line %d is not valid JSON, although the input looks like JSON. Each line becomes a job, and "jq -c" `+
		"writes one value per line; for a single job, leave out --lines", number)
}
