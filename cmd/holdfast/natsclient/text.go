package natsclient

import (
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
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

const day = 24 * time.Hour

// Duration returns a setting exactly, without the units that are zero: "1h", "2d12h" or "1.5s".
func Duration(d time.Duration) string {
	var text string
	for i, unit := range []time.Duration{day, time.Hour, time.Minute} {
		if d >= unit {
			text += fmt.Sprintf("%d%c", int64(d/unit), "dhm"[i])
			d %= unit
		}
	}
	if d != 0 || text == "" {
		text += d.String()
	}
	return text
}

// RoughDuration rounds a measured duration to two units, and to seconds at least.
func RoughDuration(d time.Duration) string {
	switch {
	case d >= day:
		return Duration(d.Round(time.Hour))
	case d >= time.Hour:
		return Duration(d.Round(time.Minute))
	}
	return Duration(max(d.Round(time.Second), time.Second))
}

// Clip shortens a text to a number of characters, for a table.
func Clip(s string, length int) string {
	if utf8.RuneCountInString(s) <= length {
		return s
	}
	return string([]rune(s)[:length-3]) + "..."
}

// Relative returns the distance of a time from now: "in 5m" or "2h ago". The zero time is a dash.
func Relative(t, now time.Time) string {
	switch {
	case t.IsZero():
		return "-"
	case t.After(now):
		return "in " + RoughDuration(t.Sub(now))
	}
	return RoughDuration(now.Sub(t)) + " ago"
}

// When returns a time in UTC, and its distance from now. The zero time is a dash.
func When(t, now time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format(time.RFC3339) + " (" + Relative(t, now) + ")"
}

// CheckVisible rejects a new name with an invisible character, such as the byte order mark at the start of a file. Such a
// name looks like another one. Joiners inside a name are valid, because some scripts and emoji need them.
func CheckVisible(names ...string) error {
	for _, name := range names {
		for at, r := range name {
			joins := unicode.Is(unicode.Join_Control, r) && at > 0 && at+utf8.RuneLen(r) < len(name)
			if !joins && (!unicode.IsPrint(r) || unicode.Is(unicode.Other_Default_Ignorable_Code_Point, r)) {
				return fmt.Errorf("%+.300q has the invisible character %U; remove it, such as by saving its file "+
					"without a byte order mark", name, r)
			}
		}
	}
	return nil
}
