package shell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/mattn/go-isatty"
)

// ErrInterrupted is the cause of a context that a signal has ended.
var ErrInterrupted = errors.New("interrupted")

// IsTerminal reports whether a reader or writer is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

// Env is the process that a command runs in.
type Env struct {
	Context context.Context  //nolint:containedctx // the process's own
	Signals <-chan os.Signal // SIGINT and SIGTERM, and for a worker SIGQUIT
	Reloads <-chan os.Signal // SIGHUP
	Stdin   io.Reader
	Stdout  io.Writer
	Stderr  io.Writer
	Args    []string
}

// UntilSignal returns a context that the first signal ends with ErrInterrupted.
func (e *Env) UntilSignal() (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(e.Context)
	go func() {
		select {
		case <-e.Signals:
			cancel(ErrInterrupted)
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// Line prints one line to standard output.
func (e *Env) Line(format string, args ...any) {
	_, _ = fmt.Fprintf(e.Stdout, format+"\n", args...) // the reader may be gone
}

// Table prints rows to standard output, in aligned columns.
func (e *Env) Table(rows [][]string) error {
	w := tabwriter.NewWriter(e.Stdout, 0, 0, 2, ' ', 0)
	for _, r := range rows {
		if _, err := fmt.Fprintln(w, strings.TrimRight(strings.Join(r, "\t"), "\t")); err != nil {
			return err
		}
	}
	return w.Flush()
}
