package backup

import (
	"context"
	"io"
	"os"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// standardStream is the file name that stands for standard input or output.
const standardStream = "-"

// regularFile returns the file that w is redirected to, if there is one.
func regularFile(w io.Writer) (*os.File, bool) {
	f, ok := w.(*os.File)
	if !ok {
		return nil, false
	}
	info, err := f.Stat()
	return f, err == nil && info.Mode().IsRegular()
}

// interruptibleReader returns a reader of r that fails once ctx ends, even while r blocks.
func interruptibleReader(ctx context.Context, r io.Reader) io.Reader {
	pr, pw := io.Pipe()
	context.AfterFunc(ctx, func() { pw.CloseWithError(shell.ErrInterrupted) })
	go func() {
		_, err := io.Copy(pw, r)
		pw.CloseWithError(err)
	}()
	return pr
}

// interruptibleWriter returns a writer to w that fails once ctx ends, even while w blocks. The abandoned write keeps
// its buffer, so the caller must not use that buffer after an error.
func interruptibleWriter(ctx context.Context, w io.Writer) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		done := make(chan error, 1)
		go func() {
			_, err := w.Write(p)
			done <- err
		}()
		select {
		case err := <-done:
			if err != nil {
				return 0, err
			}
			return len(p), nil
		case <-ctx.Done():
			return 0, shell.ErrInterrupted
		}
	})
}

type writerFunc func(p []byte) (int, error)

// Write implements io.Writer.
func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
