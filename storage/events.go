package storage

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// newEventListener returns a listener that counts flushes and reports failures. Pebble calls it with its locks held.
func (s *Store) newEventListener(h *handle, mode openMode) *pebble.EventListener {
	return &pebble.EventListener{
		FlushEnd: func(info pebble.FlushInfo) {
			if info.Err == nil {
				h.flushCount.Add(1)
				h.flushState.setResult(nil)
			}
			h.signalProgress()
		},
		CompactionEnd: func(pebble.CompactionInfo) { h.signalProgress() },
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			h.corruptFile.Store(&info.Path)
			if mode == modeVerify {
				return // the files belong to a checkpoint or an install, and the reader gets the error
			}
			s.cfg.Damaged(record.Damaged(info.Path, "%w", info.Details))
		},
		BackgroundError: func(err error) {
			s.log.Error("a background flush or compaction failed", zap.Error(err))
			switch {
			case errors.Is(err, syscall.ENOSPC):
				h.flushState.setResult(err)
			case !pebble.IsCorruptionError(err): // DataCorruption reports those
				s.reportFatal(fmt.Errorf("background write in %s: %w", h.path, err))
			}
		},
	}
}

// signalProgress wakes a commit that is blocked in waitForCapacity.
func (h *handle) signalProgress() {
	select {
	case h.progress <- struct{}{}:
	default:
	}
}

// pebbleLogger passes Pebble's log to zap. Fatal messages go to a callback, because a library must not exit the process.
type pebbleLogger struct {
	log   *zap.Logger
	fatal func(error)
}

// Infof logs at the debug level. With a custom event listener, Pebble has few such messages.
func (l pebbleLogger) Infof(format string, args ...any) { l.log.Debug(fmt.Sprintf(format, args...)) }

// Errorf logs an error that Pebble can recover from.
func (l pebbleLogger) Errorf(format string, args ...any) { l.log.Error(fmt.Sprintf(format, args...)) }

// Fatalf reports an error that Pebble cannot recover from. Unlike Pebble's own logger, it returns.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	e := &fatalError{text: "pebble: " + fmt.Sprintf(format, args...)}
	for _, a := range args {
		if err, ok := a.(error); ok {
			e.cause = err
		}
	}
	l.fatal(e)
}

// fatalError is a fatal message of Pebble, with the error among its arguments, if any.
type fatalError struct {
	text  string
	cause error
}

// Error implements error.
func (e *fatalError) Error() string { return e.text }

// Unwrap returns the error that Pebble reported.
func (e *fatalError) Unwrap() error { return e.cause }
