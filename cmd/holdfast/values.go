package main

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/alecthomas/kong"
)

// sizePattern matches a size with a unit, in lower case.
var sizePattern = regexp.MustCompile(`^(\d+) ?([kmgt])(b|i|ib)?$`)

// parseSize reads a number of bytes. Units are those of a nats-server file: 1K is 1000; 1KB and 1KiB are 1024.
func parseSize(text string) (int, error) {
	if n, err := strconv.ParseInt(text, 0, strconv.IntSize); err == nil {
		return int(n), nil
	}
	m := sizePattern.FindStringSubmatch(strings.ToLower(text))
	if m == nil {
		return 0, fmt.Errorf("%q is not a size; give a whole number of bytes, or one with a unit such as 256MiB or 1G", text)
	}
	base := 1024
	if m[3] == "" {
		base = 1000
	}
	n, err := strconv.Atoi(m[1])
	for range strings.Index("kmgt", m[2]) + 1 {
		if err != nil || n > math.MaxInt/base {
			return 0, fmt.Errorf("%q is too large; give a size that fits on the disk", text)
		}
		n *= base
	}
	return n, nil
}

// decodeSize is the parser's hook for parseSize.
func decodeSize(ctx *kong.DecodeContext, target reflect.Value) error {
	var text string
	if err := ctx.Scan.PopValueInto("size", &text); err != nil {
		return err
	}
	n, err := parseSize(text)
	target.SetInt(int64(n))
	return err
}

// variableReference matches $NAME and ${NAME}.
var variableReference = regexp.MustCompile(`\$(?:[A-Za-z_]\w*|\{\w+\})`)

// expandPath replaces a leading ~ and variables, which no shell has done for a value from a file or after "=".
// A path that exists as written is left alone: it may hold a node's data.
func expandPath(path string) (string, error) {
	if exists(path) {
		return path, nil
	}
	var err error
	path = variableReference.ReplaceAllStringFunc(path, func(reference string) string {
		value := os.Getenv(strings.Trim(reference, "${}"))
		if value == "" {
			err = fmt.Errorf("the variable %s is not set; set it, or give the path in full", reference)
		}
		return value
	})
	if rest, ok := strings.CutPrefix(path, "~"); ok && err == nil && (rest == "" || rest[0] == '/') {
		home, homeErr := os.UserHomeDir()
		if homeErr != nil {
			return "", fmt.Errorf("cannot expand ~: %w; give the path in full", homeErr)
		}
		return filepath.Join(home, rest), nil
	}
	return path, err
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
