package smallfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// maxSize is about 70 times the size of a system's bundle of certificate authorities.
const maxSize = 16 << 20

var errTooLarge = fmt.Errorf("the file is larger than %d MiB; check its path", maxSize>>20)

// Read is os.ReadFile with a limit, which also applies to pipes and devices.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read only
	content, err := io.ReadAll(io.LimitReader(f, maxSize+1))
	if len(content) > maxSize {
		return nil, &fs.PathError{Op: "read", Path: path, Err: errTooLarge}
	}
	return content, err
}

// Check returns an error if a file that a library will read is too large. It leaves other errors to that library, and skips
// a pipe, which can be read only once.
func Check(path string) error {
	if info, err := os.Stat(path); err == nil && info.Mode()&fs.ModeNamedPipe == 0 {
		if _, err := Read(path); errors.Is(err, errTooLarge) {
			return err
		}
	}
	return nil
}
