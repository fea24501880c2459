package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"syscall"

	"go.uber.org/zap/buffer"
	"go.uber.org/zap/zapcore"
)

// isJournal reports whether systemd has connected a file to its journal. The variable alone does not show that, because a
// process whose output is redirected inherits it too.
func isJournal(f *os.File) bool {
	info, err := f.Stat()
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && os.Getenv("JOURNAL_STREAM") == fmt.Sprintf("%d:%d", stat.Dev, stat.Ino)
}

// withPriority begins each line with the syslog priority of a level. The journal removes that prefix.
func withPriority(level zapcore.Level, text []byte) (marked []byte) {
	var prefix string
	switch level {
	case zapcore.DebugLevel:
		prefix = "<7>"
	case zapcore.InfoLevel:
		prefix = "<6>"
	case zapcore.WarnLevel:
		prefix = "<4>"
	default:
		prefix = "<3>"
	}
	for line := range bytes.Lines(text) {
		marked = append(append(marked, prefix...), line...)
	}
	return marked
}

// journalWriter gives their priority to the warnings and errors that commands print without a logger.
type journalWriter struct{ out io.Writer }

func (w journalWriter) Write(p []byte) (int, error) {
	text := p
	switch {
	case bytes.HasPrefix(p, []byte("holdfast: warning: ")), bytes.HasPrefix(p, []byte("Warning: ")):
		text = withPriority(zapcore.WarnLevel, p)
	case bytes.HasPrefix(p, []byte("holdfast: ")):
		text = withPriority(zapcore.ErrorLevel, p)
	}
	n, err := w.out.Write(text)
	return min(n, len(p)), err
}

// journalEncoder gives their priority to the lines of a logger.
type journalEncoder struct{ zapcore.Encoder }

//nolint:ireturn // as zapcore.Encoder requires
func (e journalEncoder) Clone() zapcore.Encoder { return journalEncoder{e.Encoder.Clone()} }

func (e journalEncoder) EncodeEntry(entry zapcore.Entry, fields []zapcore.Field) (*buffer.Buffer, error) {
	line, err := e.Encoder.EncodeEntry(entry, fields)
	if err != nil {
		return nil, err
	}
	marked := withPriority(entry.Level, line.Bytes())
	line.Reset()
	line.AppendBytes(marked)
	return line, nil
}
