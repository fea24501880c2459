package shell

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Dash returns a table cell: s, or a dash if s is empty.
func Dash(s string) string { return cmp.Or(s, "-") }

var plainWord = regexp.MustCompile(`^[\w./:,=+-]+$`)

// Quote quotes an argument of a command that the user may copy.
func Quote(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// Absolute returns the absolute form of path if there is one. An empty path stays empty.
func Absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil && path != "" {
		return abs
	}
	return path
}

// Exists reports whether path names a file or directory.
func Exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
