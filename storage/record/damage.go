package record

import (
	"errors"
	"fmt"
)

// FileError adds the name of a corrupt file to an error. It matches ErrDamaged if its cause does, and has the same text.
type FileError struct {
	File  string
	Cause error
}

// Error returns the text of the cause.
func (e *FileError) Error() string { return e.Cause.Error() }

// Unwrap returns the cause.
func (e *FileError) Unwrap() error { return e.Cause }

// Damaged returns a FileError that wraps ErrDamaged and describes the corruption of a file.
func Damaged(file, format string, args ...any) error {
	text := fmt.Errorf(format, args...)
	return &FileError{File: file, Cause: fmt.Errorf("%w: %s: %w", ErrDamaged, file, text)}
}

// DamagedFile returns the file that an error names, "" if it names none.
func DamagedFile(err error) string {
	if f, ok := errors.AsType[*FileError](err); ok {
		return f.File
	}
	return ""
}
