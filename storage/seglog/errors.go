package seglog

import (
	"errors"
	"fmt"
	"syscall"
)

var (
	// ErrDamaged matches every *DamageError: bytes that were once durable are missing or corrupt. The log must not be
	// used for votes, acknowledgements or reads until its content is restored from another replica.
	ErrDamaged = errors.New("seglog: corrupt")

	// ErrVersion is returned by Open when an intact file carries a format version this build does not know.
	ErrVersion = errors.New("seglog: unknown format version")

	// ErrNotFound is returned by Get and Term for an index outside [FirstIndex, LastIndex].
	ErrNotFound = errors.New("seglog: no such entry")

	// ErrOutOfOrder rejects an append that does not continue the log, or a term lower than the stored one.
	// Nothing was written.
	ErrOutOfOrder = errors.New("seglog: out of order")

	// ErrTooLarge rejects an entry, a candidate or a seal payload above its limit. Nothing was written.
	ErrTooLarge = errors.New("seglog: too large")

	// ErrNoSpace is returned when the disk is full. The call had no effect, and the log stays usable.
	ErrNoSpace = errors.New("seglog: no space left")

	// ErrFailed is returned by every write after one whose outcome on disk is unknown (an I/O error, a
	// failed sync). It is permanent: the process must restart and recover from the disk.
	ErrFailed = errors.New("seglog: failed, restart required")

	// ErrClosed is returned by calls on a closed log.
	ErrClosed = errors.New("seglog: closed")
)

// DamageError locates corruption in a file. It matches ErrDamaged.
type DamageError struct {
	// File is the full path of the corrupt or missing file.
	File string
	// Offset is the position in File of the first invalid data.
	Offset int64
	// Reason describes the failed check.
	Reason string
	// Cause is the underlying I/O error, if there was one.
	Cause error
}

// Error names the file, the offset and the reason.
func (e *DamageError) Error() string {
	if e.Cause != nil {
		return fmt.Sprintf("%v: %s at offset %d: %s: %v", ErrDamaged, e.File, e.Offset, e.Reason, e.Cause)
	}
	return fmt.Sprintf("%v: %s at offset %d: %s", ErrDamaged, e.File, e.Offset, e.Reason)
}

// Unwrap makes errors.Is find ErrDamaged and the cause.
func (e *DamageError) Unwrap() []error {
	if e.Cause != nil {
		return []error{ErrDamaged, e.Cause}
	}
	return []error{ErrDamaged}
}

func corruptionAt(file string, offset int64, format string, args ...any) *DamageError {
	return &DamageError{File: file, Offset: offset, Reason: fmt.Sprintf(format, args...)}
}

// isNoSpace reports whether err means a full disk or quota. Unlike other I/O errors, that leaves the disk in a known state.
func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

func noSpaceError(what string, cause error) error {
	return fmt.Errorf("%w: %s: %w", ErrNoSpace, what, cause)
}
