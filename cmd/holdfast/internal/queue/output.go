package queue

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
)

// line writes one line of text. Only the format may contain tabs and line breaks.
func line(w io.Writer, format string, args ...any) { natsclient.Line(w, format, args...) }

// count returns a number with its noun.
func count(n uint64, noun string) string { return natsclient.Count(n, noun) }

// print writes a result: as JSON, or by calling text with a writer that aligns columns separated by tabs.
func (c *client) print(result any, text func(io.Writer)) error {
	if c.flags.JSON {
		return writeJSON(c.Stdout, result)
	}
	w := tabwriter.NewWriter(c.Stdout, 0, 0, 2, ' ', 0)
	text(w)
	return w.Flush()
}

// writeJSON also escapes the invisible characters above U+001F, which encoding/json leaves as they are.
func writeJSON(w io.Writer, v any) error {
	var plain bytes.Buffer
	encoder := json.NewEncoder(&plain)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		return err
	}
	var out []byte
	for _, r := range plain.String() {
		if r == '\n' || strconv.IsGraphic(r) {
			out = utf8.AppendRune(out, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	_, err := w.Write(out)
	return err
}

var plainWord = regexp.MustCompile(`^[\w./:,=+-]+$`)

// shellWord quotes an argument of a command that the user may copy.
func shellWord(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// commandLine returns a command for the same server and domain as this one. It has no credentials.
func (c *client) commandLine(words ...string) string {
	if c.url != cmp.Or(os.Getenv("NATS_URL"), nats.DefaultURL) {
		words = append(words, "--server", natsclient.WithoutSecrets(c.url))
	}
	if c.flags.Access.Domain != "" {
		words = append(words, "--js-domain", c.flags.Access.Domain)
	}
	for i, word := range words {
		words[i] = shellWord(word)
	}
	return strings.Join(words, " ")
}
