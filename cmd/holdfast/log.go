package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/host/logbuffer"
)

// newLogger creates the only logger of the process.
func newLogger(level, format string, out io.Writer) (*zap.Logger, error) {
	l, err := zapcore.ParseLevel(level)
	if err != nil || l > zapcore.ErrorLevel {
		return nil, fmt.Errorf("--log-level: %q is not a level; give debug, info, warn or error", level)
	}
	target := out
	buffer, buffered := out.(*logbuffer.Buffer)
	if buffered {
		target = buffer.Unwrap()
	}
	var enc zapcore.Encoder
	switch {
	case format == "console", format == "auto" && shell.IsTerminal(target):
		c := zap.NewDevelopmentEncoderConfig()
		c.EncodeTime = zapcore.TimeEncoderOfLayout("15:04:05.000")
		c.EncodeLevel = zapcore.CapitalLevelEncoder
		enc = zapcore.NewConsoleEncoder(c)
	case format == "json" || format == "auto":
		c := zap.NewProductionEncoderConfig()
		c.EncodeTime = zapcore.RFC3339NanoTimeEncoder
		enc = zapcore.NewJSONEncoder(c)
	default:
		return nil, fmt.Errorf("--log-format: %q is unknown; give auto, console or json", format)
	}
	if _, ok := target.(journalWriter); ok {
		enc = journalEncoder{enc}
	}
	if buffered {
		buffer.SetNotice(func(lines uint64) []byte { return droppedNotice(enc, lines) })
	}
	// By default zap reports a failed write directly on standard error, which may block.
	quiet := zap.ErrorOutput(zapcore.AddSync(io.Discard))
	return zap.New(zapcore.NewCore(enc, zapcore.Lock(zapcore.AddSync(out)), l), quiet), nil
}

// droppedNotice returns the line that takes the place of dropped ones, at every log level.
func droppedNotice(enc zapcore.Encoder, lines uint64) []byte {
	var text bytes.Buffer
	log := zap.New(zapcore.NewCore(enc, zapcore.AddSync(&text), zapcore.WarnLevel))
	log.Warn("dropped log lines, because the log was stalled, closed or full", zap.Uint64("lines", lines))
	return text.Bytes()
}

const (
	// nodePatience is how long a node waits for its log. It logs on the goroutines that serve requests.
	nodePatience = 10 * time.Millisecond
	// flushTimeout is how long an exit waits for each stream, and hurriedFlushTimeout how long after a second signal.
	flushTimeout, hurriedFlushTimeout = 2 * time.Second, 200 * time.Millisecond
)

// bufferLogs makes a server independent of the reader of its log. The process must call flush before it exits.
func bufferLogs(env *shell.Env, command string) (flush func(exitCode int)) {
	var buffers []*logbuffer.Buffer
	wrap := func(stream *io.Writer) {
		buffer := logbuffer.New(*stream, nodePatience)
		buffers = append(buffers, buffer)
		*stream = buffer
		surviveClosedLog()
	}
	switch command {
	case "serve", "dev":
		wrap(&env.Stderr)
		if !slices.Contains(env.Args, "--help") && !slices.Contains(env.Args, "-h") { // help needs the terminal's width
			wrap(&env.Stdout)
		}
	case "http":
		wrap(&env.Stderr)
	case "work": // its log has the jobs' standard error, which must not be dropped
		surviveClosedLog()
	}
	return func(exitCode int) {
		limit := flushTimeout
		if exitCode > shell.ExitSignal {
			limit = hurriedFlushTimeout
		}
		for _, buffer := range buffers {
			buffer.Flush(limit)
		}
	}
}

// surviveClosedLog makes a write to a closed pipe return an error. Ignoring the signal would be inherited by jobs.
func surviveClosedLog() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }
