package raftlogger

import (
	"fmt"
	"io"
	"log" //nolint:depguard // hclog's interface names log.Logger

	"github.com/hashicorp/go-hclog"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Logger is an hclog.Logger that writes to a zap.Logger.
type Logger struct {
	logger  *zap.Logger
	implied []any
	name    string

	self       string
	restarting func(node string) bool
}

// New returns the logger of the node with the ID self. The level of z decides what is written. restarting reports
// whether a node is in a planned restart; it may be nil.
func New(z *zap.Logger, self string, restarting func(node string) bool) Logger {
	return Logger{logger: z.WithOptions(zap.AddCallerSkip(1)), self: self, restarting: restarting}
}

// zapFields converts key-value pairs to zap fields. A last value without a key gets the key "extra".
func zapFields(args []any) []zap.Field {
	out := make([]zap.Field, 0, (len(args)+1)/2)
	for len(args) >= 2 {
		out = append(out, zapField(fmt.Sprint(args[0]), args[1]))
		args = args[2:]
	}
	if len(args) == 1 {
		out = append(out, zapField("extra", args[0]))
	}
	return out
}

func zapField(key string, value any) zap.Field {
	switch v := value.(type) {
	case hclog.Format:
		if len(v) == 0 {
			return zap.Skip()
		}
		format, ok := v[0].(string)
		if !ok {
			return zap.String(key, fmt.Sprint(v...))
		}
		return zap.String(key, fmt.Sprintf(format, v[1:]...))
	case error:
		return zap.NamedError(key, v)
	case fmt.Stringer:
		return zap.Stringer(key, v)
	default:
		return zap.Any(key, v)
	}
}

func zapLevel(l hclog.Level) zapcore.Level {
	switch l {
	case hclog.Trace, hclog.Debug:
		return zapcore.DebugLevel
	case hclog.Warn:
		return zapcore.WarnLevel
	case hclog.Error:
		return zapcore.ErrorLevel
	default:
		return zapcore.InfoLevel
	}
}

// Log implements hclog.Logger.
func (l Logger) Log(level hclog.Level, msg string, args ...any) {
	if level == hclog.Off {
		return
	}
	at := zapLevel(level)
	if at >= zapcore.WarnLevel {
		node := unreachableNode(msg, args)
		at, msg = l.adjustLine(at, msg, args)
		if node != "" {
			args = append([]any{"unreachable", node}, args...)
		}
	}
	if e := l.logger.Check(at, msg); e != nil {
		e.Write(zapFields(args)...)
	}
}

// Trace implements hclog.Logger.
func (l Logger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }

// Debug implements hclog.Logger.
func (l Logger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }

// Info implements hclog.Logger.
func (l Logger) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }

// Warn implements hclog.Logger.
func (l Logger) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

// Error implements hclog.Logger.
func (l Logger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l Logger) enabled(level hclog.Level) bool { return l.logger.Core().Enabled(zapLevel(level)) }

// IsTrace implements hclog.Logger.
func (l Logger) IsTrace() bool { return l.enabled(hclog.Trace) }

// IsDebug implements hclog.Logger.
func (l Logger) IsDebug() bool { return l.enabled(hclog.Debug) }

// IsInfo implements hclog.Logger.
func (l Logger) IsInfo() bool { return l.enabled(hclog.Info) }

// IsWarn implements hclog.Logger.
func (l Logger) IsWarn() bool { return l.enabled(hclog.Warn) }

// IsError implements hclog.Logger.
func (l Logger) IsError() bool { return l.enabled(hclog.Error) }

// ImpliedArgs implements hclog.Logger.
func (l Logger) ImpliedArgs() []any { return l.implied }

// With implements hclog.Logger.
func (l Logger) With(args ...any) hclog.Logger { //nolint:ireturn // required by the interface
	l.implied = append(append([]any(nil), l.implied...), args...)
	l.logger = l.logger.With(zapFields(args)...)
	return l
}

// Name implements hclog.Logger.
func (l Logger) Name() string { return l.name }

// Named implements hclog.Logger.
func (l Logger) Named(name string) hclog.Logger { //nolint:ireturn // required by the interface
	if l.name != "" {
		name = l.name + "." + name
	}
	return l.ResetNamed(name)
}

// ResetNamed implements hclog.Logger.
func (l Logger) ResetNamed(name string) hclog.Logger { //nolint:ireturn // required by the interface
	l.name = name
	return l
}

// SetLevel implements hclog.Logger; the level is the zap.Logger's.
func (l Logger) SetLevel(hclog.Level) {}

// GetLevel implements hclog.Logger.
func (l Logger) GetLevel() hclog.Level {
	for _, level := range []hclog.Level{hclog.Debug, hclog.Info, hclog.Warn} {
		if l.enabled(level) {
			return level
		}
	}
	return hclog.Error
}

// StandardLogger implements hclog.Logger.
func (l Logger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return zap.NewStdLog(l.logger)
}

// StandardWriter implements hclog.Logger.
func (l Logger) StandardWriter(o *hclog.StandardLoggerOptions) io.Writer {
	return l.StandardLogger(o).Writer()
}
