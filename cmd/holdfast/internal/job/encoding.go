package job

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"slices"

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

// warnOfBrokenJSON names the first line that is not JSON, if any begins like an object or an array. It is no error,
// because a program behind "holdfast work" may take any text.
func warnOfBrokenJSON(w io.Writer, lines [][]byte, numbers []int) {
	beginsJSON := func(line []byte) bool { return bytes.IndexAny(bytes.TrimSpace(line), "{[") == 0 }
	broken := slices.IndexFunc(lines, func(line []byte) bool { return !json.Valid(line) })
	if broken >= 0 && slices.ContainsFunc(lines, beginsJSON) {
		natsclient.Line(w, "Warning: line %d is not valid JSON, which the libraries' workers need. Each line becomes a "+
			`job; "jq -c" writes one value per line.`, numbers[broken])
	}
}
