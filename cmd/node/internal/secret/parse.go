package secret

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf16"
)

const (
	// MinLength is the length of the shortest secret, in characters.
	MinLength = 32
	// MaxFile is the size of the largest secret or token file, in bytes.
	MaxFile = 16 << 10

	maxSecrets = 2
)

// New returns a random secret of 256 bits.
func New() string {
	var b [32]byte
	_, _ = rand.Read(b[:]) // it never fails
	return hex.EncodeToString(b[:])
}

// Parse returns the one or two secrets in text, one per line. It skips blank lines and lines that start with
// '#', and drops blanks and quotes around a secret.
func Parse(text string) ([]string, error) {
	var secrets []string
	for i, line := range Lines(text) {
		if line == "" || line[0] == '#' {
			continue
		}
		line = unquote(line)
		switch {
		case strings.ContainsFunc(line, func(r rune) bool { return r <= ' ' || r > '~' }):
			return nil, fmt.Errorf("line %d contains a blank or a character that is not printable ASCII", i+1)
		case len(line) < MinLength:
			return nil, fmt.Errorf("the secret on line %d has %d characters, fewer than %d", i+1, len(line), MinLength)
		}
		secrets = append(secrets, line)
	}
	switch {
	case len(secrets) == 0:
		return nil, errors.New("contains no secret")
	case len(secrets) > maxSecrets:
		return nil, fmt.Errorf("contains %d secrets, and at most %d are accepted", len(secrets), maxSecrets)
	}
	return secrets, nil
}

// Lines splits text at LF, CRLF or CR, and trims blanks and byte order marks from each line.
func Lines(text string) []string {
	lines := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "").Replace(text), "\n")
	for i, line := range lines {
		lines[i] = strings.TrimSpace(line)
	}
	return lines
}

func unquote(s string) string {
	if last := len(s) - 1; last > 0 && s[0] == s[last] && (s[0] == '"' || s[0] == '\'') {
		return s[1:last]
	}
	return s
}

// ReadFile returns the text of a file of at most MaxFile bytes, in UTF-8 or, with a byte order mark, UTF-16.
// Its errors omit the path, because people pass the secret itself where a path is expected.
func ReadFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", withoutPath(err)
	}
	defer func() { _ = f.Close() }() // read only
	b, err := io.ReadAll(io.LimitReader(f, MaxFile+1))
	switch {
	case err != nil:
		return "", withoutPath(err)
	case len(b) > MaxFile:
		return "", fmt.Errorf("larger than %d bytes", MaxFile)
	case bytes.HasPrefix(b, []byte{0xff, 0xfe}):
		return decodeUTF16(b, binary.LittleEndian), nil
	case bytes.HasPrefix(b, []byte{0xfe, 0xff}):
		return decodeUTF16(b, binary.BigEndian), nil
	}
	return string(b), nil
}

func withoutPath(err error) error {
	if p, ok := errors.AsType[*os.PathError](err); ok {
		return p.Err
	}
	return err
}

func decodeUTF16(b []byte, order binary.ByteOrder) string {
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = order.Uint16(b[2*i:])
	}
	return string(utf16.Decode(units))
}
