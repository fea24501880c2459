package smallfile

import (
	"errors"
	"io/fs"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ReadSecrets returns the secrets in a file, as SplitSecrets does. A byte order mark selects UTF-8 or UTF-16. The errors
// omit the path, because people pass the secret itself where a path is expected.
func ReadSecrets(path string) ([]string, error) {
	content, err := Read(path)
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, failed.Err
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), content)
	return SplitSecrets(string(text)), err
}

// SplitSecrets returns one secret for each line of text. It skips blank lines and lines that start with '#', and drops the
// blanks and quotes around a secret.
func SplitSecrets(text string) (secrets []string) {
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '\r' || r == '\n' || r == '\ufeff' }) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if last := len(line) - 1; last > 0 && line[0] == line[last] && (line[0] == '"' || line[0] == '\'') {
			line = line[1:last]
		}
		secrets = append(secrets, line)
	}
	return secrets
}
