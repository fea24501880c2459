package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/config"
)

// variableReference matches $NAME and ${NAME}, and the start of other shell substitutions.
var variableReference = regexp.MustCompile(`\$(?:[A-Za-z_]\w*|\{\w+\}|[{(])`)

// isPath reports whether a flag or an argument names a file or a directory.
func isPath(v *kong.Value) bool {
	return v.Tag.PlaceHolder == "FILE" || slices.Contains([]string{"data-dir", "dir", "out"}, v.Name)
}

// resolvePath expands a path unless it exists as written: earlier versions expanded nothing, so it may hold a node's
// data. literal is true if that rule decided.
func resolvePath(written string) (path string, literal bool, err error) {
	path, err = expandPath(trimValue(written))
	if path != written && shell.Exists(written) {
		return written, true, nil
	}
	return path, false, err
}

// expandPath replaces a leading ~ and variables, which no shell has done for a value from a file or after "=".
func expandPath(path string) (string, error) {
	var err error
	path = variableReference.ReplaceAllStringFunc(path, func(reference string) string {
		name := strings.Trim(reference, "${}(")
		value := os.Getenv(name)
		switch {
		case name == "":
			err = errors.New("only $NAME and ${NAME} are expanded; use one of them, or give the path in full")
		case value == "":
			err = fmt.Errorf("the variable %s is not set; set it, or give the path in full", reference)
		}
		return value
	})
	rest, ok := strings.CutPrefix(path, "~")
	switch {
	case err != nil:
		return "", err
	case !ok:
		return path, nil
	case rest != "" && rest[0] != '/':
		return "", errors.New("~name is not expanded; begin with ~/, or give the path in full")
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("cannot expand ~: %w; give the path in full", err)
	}
	return filepath.Join(home, rest), nil
}

// locateFile finds a file that the configuration file names: from the working directory, else from dir.
func locateFile(setting, written, dir string) (string, error) {
	path, _, err := resolvePath(written)
	if err != nil || path == "" || filepath.IsAbs(path) || shell.Exists(path) {
		return written, nil //nolint:nilerr // normalizeValue reports it
	}
	here, beside := shell.Absolute(path), shell.Absolute(filepath.Join(dir, path))
	switch {
	case shell.Exists(beside):
		return beside, nil
	case here == beside:
		return path, nil
	case setting != "nats-config" && len(path) >= config.MinAdminToken && !strings.Contains(path, "."):
		// It could be the credential itself, given by mistake.
		return "", fmt.Errorf("the file is neither in %s nor in %s; give its full path",
			shell.Absolute("."), shell.Absolute(dir))
	}
	return "", fmt.Errorf("neither %s nor %s exists; give the full path", here, beside)
}
