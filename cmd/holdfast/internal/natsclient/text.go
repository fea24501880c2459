package natsclient

import (
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Printable replaces invalid bytes and characters that are not visible text with Go escapes.
func Printable(s string) string {
	var b strings.Builder
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		if char := s[:size]; strconv.IsGraphic(r) && utf8.ValidString(char) {
			b.WriteString(char)
		} else {
			b.WriteString(strings.Trim(strconv.Quote(char), `"`))
		}
		s = s[size:]
	}
	return b.String()
}

// Line writes one line of text. Only the format may contain tabs and line breaks.
func Line(w io.Writer, format string, args ...any) {
	for i, arg := range args {
		if s, ok := arg.(string); ok {
			args[i] = Printable(s)
		}
	}
	_, _ = fmt.Fprintf(w, format+"\n", args...) // nobody may be reading
}

// Count returns a number with its noun.
func Count(n uint64, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

var userInfo = regexp.MustCompile(`( *[a-z]+://)?[^,"]+@`)

// WithoutSecrets removes the user, password or token from the URLs in a text.
func WithoutSecrets(text string) string { return userInfo.ReplaceAllString(text, "$1") }
