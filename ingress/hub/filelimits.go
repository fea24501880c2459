package hub

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// nats-server reads files of any size, and follows includes and variables without a limit. These limits are checked first.
const (
	// maxConfigBytes bounds a configuration with its includes and variables, and each file that it names.
	maxConfigBytes = 64 << 20
	maxIncludes    = 100000
	// maxNesting bounds the depth of includes, and that of blocks and lists.
	maxNesting = 100
	// valueCost is what a value counts for beside its text.
	valueCost = 8
)

var errTooLarge = fmt.Errorf("is larger than %d MiB; check its path", maxConfigBytes>>20)

// readBounded is os.ReadFile up to maxConfigBytes.
func readBounded(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read only
	if info, err := f.Stat(); err == nil && info.Size() > maxConfigBytes {
		return nil, fmt.Errorf("%s %w", path, errTooLarge)
	}
	content, err := io.ReadAll(io.LimitReader(f, maxConfigBytes+1)) // a device has no size
	if len(content) > maxConfigBytes {
		return nil, fmt.Errorf("%s %w", path, errTooLarge)
	}
	return content, err
}

// previewFile reads a file that nats-server will read. It fails only if the file is too large, because nats-server reports
// other errors. It skips a pipe, which can be read only once.
func previewFile(path string) (content []byte, err error) {
	if info, statErr := os.Stat(path); statErr == nil && info.Mode()&fs.ModeNamedPipe == 0 {
		content, err = readBounded(path)
	}
	if errors.Is(err, errTooLarge) {
		return nil, err
	}
	return content, nil
}

// includeDirective captures the path of an include. It also matches comments and strings, so that their text is skipped.
var includeDirective = regexp.MustCompile(
	`(?i)\binclude[ \t]+(?:"([^"]*)"|'([^']*)'|([^\s;}']+))|://|(?:#|//).*|"(?:[^"\\]|\\.)*"|'[^']*'`)

func includedNames(text []byte) (names []string) {
	for line := range bytes.Lines(text) {
		if !bytes.Contains(bytes.ToLower(line), []byte("include")) { // far faster than the expression
			continue
		}
		for _, match := range includeDirective.FindAllSubmatch(line, -1) {
			if name := slices.Concat(match[1:]...); len(name) > 0 {
				names = append(names, string(name))
			}
		}
	}
	return names
}

// configSize adds up the parts of a configuration.
type configSize struct{ bytes, includes int }

// addIncludes follows the includes in the text of the last file of a chain, in which each file includes the next.
func (s *configSize) addIncludes(chain []string, text []byte) error {
	s.bytes += len(text)
	if s.bytes > maxConfigBytes || s.includes > maxIncludes || len(chain) > maxNesting {
		return fmt.Errorf("its includes exceed %d MiB, %d files or %d levels; include each file once",
			maxConfigBytes>>20, maxIncludes, maxNesting)
	}
	parent := chain[len(chain)-1]
	for _, name := range includedNames(text) {
		path := filepath.Join(filepath.Dir(parent), name)
		if slices.Contains(chain, path) {
			return fmt.Errorf("%s includes itself; remove that include from %s", path, parent)
		}
		s.includes++
		included, err := previewFile(path)
		if err != nil {
			return err
		}
		if err := s.addIncludes(append(chain, path), included); err != nil {
			return err
		}
	}
	return nil
}

// addValue counts a parsed value once for each variable that refers to it, and checks the files that it names.
func (s *configSize) addValue(key string, value any, depth int) error {
	text, _ := plain(value).(string)
	s.bytes += len(key) + len(text) + valueCost
	if s.bytes > maxConfigBytes || depth > maxNesting {
		return fmt.Errorf("with its variables expanded, it exceeds %d MiB or %d levels; nest fewer variables and blocks",
			maxConfigBytes>>20, maxNesting)
	}
	switch v := plain(value).(type) {
	case map[string]any:
		for name, item := range v {
			if err := s.addValue(name, item, depth+1); err != nil {
				return err
			}
		}
	case []any:
		for _, item := range v {
			if err := s.addValue(key, item, depth+1); err != nil {
				return err
			}
		}
	case string:
		if slices.Contains([]string{"cert_file", "key_file", "ca_file", "creds", "credentials"}, strings.ToLower(key)) {
			if _, err := previewFile(v); err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
		}
	}
	return nil
}

// parseBounded calls a parser of nats-server for a file that is within the limits.
func parseBounded(path string, parse func(path string) (map[string]any, error)) (map[string]any, error) {
	if err := checkReadable(path); err != nil {
		return nil, err
	}
	raw, err := parse(path)
	if err == nil {
		err = new(configSize).addValue("", raw, 0)
	}
	if err != nil {
		return nil, fileError(path, err)
	}
	return raw, nil
}
