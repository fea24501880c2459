package discovery

import (
	"bytes"
	"strings"
	"sync"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// libraryLog is the logger for code that runs on the goroutines of Serf and memberlist. Those goroutines outlive
// Shutdown by a moment, when the caller's logger may be unusable, so it can be silenced.
type libraryLog struct {
	log      *zap.Logger
	rejected func(addr string, cause error) // Config.Rejected; may be nil

	self       string            // this node's ID
	restarting func(string) bool // Config.Restarting

	mu     sync.RWMutex
	silent bool // guarded by mu
}

func newLibraryLog(log *zap.Logger) *libraryLog {
	return &libraryLog{log: log.WithOptions(zap.WithCaller(false))}
}

// logEntry logs unless silence has been called.
func (l *libraryLog) logEntry(level zapcore.Level, text string, fields ...zap.Field) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.silent {
		return
	}
	if entry := l.log.Check(level, text); entry != nil {
		entry.Write(fields...)
	}
}

// silence drops all later entries. When it returns, no entry is being written.
func (l *libraryLog) silence() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.silent = true
}

// Write logs one line of Serf or memberlist, such as "2006/01/02 15:04:05 [WARN] memberlist: text". The standard
// library's logger calls it once per line.
func (l *libraryLog) Write(line []byte) (int, error) {
	level, text := parseLogLine(line)
	switch addr, cause := parseRejection(text); {
	case cause != nil && l.rejected != nil:
		l.reportInvalid(addr, cause)
	case l.rejected != nil && strings.Contains(text, ErrOtherCluster.Error()): // the gate has reported it
	case level >= zapcore.WarnLevel && l.isRoutine(text):
		l.logEntry(zapcore.InfoLevel, text)
	default:
		l.logEntry(level, text, unreachableField(text)...)
	}
	return len(line), nil
}

// reportInvalid reports invalid input to Config.Rejected, or logs it if there is no such function.
func (l *libraryLog) reportInvalid(addr string, cause error) {
	if l.rejected == nil {
		l.logEntry(zap.WarnLevel, "rejected a gossip message", zap.String("addr", addr), zap.Error(cause))
		return
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	if !l.silent {
		l.rejected(addr, cause)
	}
}

// parseLogLine splits a line into level and text. A line without a level is informational.
func parseLogLine(line []byte) (zapcore.Level, string) {
	line = bytes.TrimSpace(line)
	open := bytes.IndexByte(line, '[')
	if open < 0 {
		return zapcore.InfoLevel, string(line)
	}
	name, text, ok := bytes.Cut(line[open+1:], []byte("]"))
	if !ok {
		return zapcore.InfoLevel, string(line)
	}
	text = bytes.TrimSpace(text)
	switch string(name) {
	case "DEBUG":
		return zapcore.DebugLevel, string(text)
	case "INFO":
		return zapcore.InfoLevel, string(text)
	case "WARN":
		return zapcore.WarnLevel, string(text)
	case "ERR", "ERROR":
		return zapcore.ErrorLevel, string(text)
	}
	return zapcore.InfoLevel, string(line)
}
