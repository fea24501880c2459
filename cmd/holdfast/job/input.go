package job

import (
	"bytes"
	"context"
	"io"
)

// An input reads ahead by up to maxChunks reads of chunkSize, which is the most that decodeText returns at once.
const chunkSize, maxChunks = 4 << 10, 1024

// An input is read in the background, so that the lines that arrive during one message can share the next.
type input struct {
	chunks chan []byte
	err    error // set before chunks is closed
	unread bytes.Buffer

	interrupted <-chan struct{}
	cause       func() error
}

// readAhead returns a reader that fails when the context ends. A read of source that is blocked ends with the process.
func readAhead(ctx context.Context, source io.Reader) io.Reader {
	in := &input{chunks: make(chan []byte, maxChunks), interrupted: ctx.Done()}
	in.cause = func() error { return context.Cause(ctx) }
	go func() {
		for buffer := make([]byte, chunkSize); in.err == nil; {
			var n int
			n, in.err = source.Read(buffer)
			select {
			case in.chunks <- bytes.Clone(buffer[:n]):
			case <-ctx.Done():
				return
			}
		}
		close(in.chunks)
	}()
	return in
}

// Read waits only if nothing has arrived.
func (in *input) Read(p []byte) (int, error) {
	for in.unread.Len() == 0 || (in.unread.Len() < len(p) && len(in.chunks) > 0) {
		select {
		case chunk, open := <-in.chunks:
			if !open {
				return 0, in.err
			}
			in.unread.Write(chunk)
		case <-in.interrupted:
			return 0, in.cause()
		}
	}
	return in.unread.Read(p)
}
