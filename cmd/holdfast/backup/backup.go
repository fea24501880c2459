package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/pack"
)

// backupResult is the output of backup --json.
type backupResult struct {
	archive.Manifest

	File  string `json:"file"`
	Bytes int64  `json:"bytes"`
}

// Run downloads a backup. The file gets its name only once it is complete, verified and fsynced.
func (c *Cmd) Run(env *shell.Env) error {
	if c.Keep != nil {
		return c.addToSeries(env)
	}
	switch c.File {
	case standardStream:
		return c.backUpToStdout(env)
	case "":
		return shell.Usage(errors.New("the file name is empty; give the name of a new file, or - for standard output"))
	}
	if _, err := os.Lstat(c.File); err == nil {
		return shell.Usage(fmt.Errorf("%s exists; give the name of a new file", c.File))
	}
	partial, err := os.CreateTemp(filepath.Dir(c.File), "."+filepath.Base(c.File)+".partial-*")
	if err != nil {
		return shell.Usage(fmt.Errorf("cannot create %s: %w; give a file in a writable directory",
			c.File, errors.Unwrap(err)))
	}
	ctx, cancel := env.UntilSignal()
	defer cancel(nil)
	result, err := c.downloadArchive(ctx, env, &syncingWriter{f: partial})
	if err == nil {
		err = partial.Sync()
	}
	err = errors.Join(err, partial.Close())
	if err == nil {
		err = publishFile(partial.Name(), c.File)
	}
	if err != nil {
		if ctx.Err() != nil {
			err = shell.ErrInterrupted
		}
		return errors.Join(fmt.Errorf("no backup was written: %w", err), os.RemoveAll(partial.Name()))
	}
	c.confirmStored(ctx, env)
	if printed, err := c.Client.Print(env, result); printed {
		return err
	}
	env.Line("Wrote %s (%s): %s.", c.File, humanize.IBytes(uint64(result.Bytes)), describeBackup(&result.Manifest))
	return nil
}

// backUpToStdout writes the backup to standard output, and everything else to standard error.
func (c *Cmd) backUpToStdout(env *shell.Env) error {
	switch {
	case shell.IsTerminal(env.Stdout):
		return shell.Usage(errors.New("standard output is a terminal; pipe the backup to a command, or give a file name"))
	case c.Client.JSON:
		return shell.Usage(errors.New(
			"--json and the backup cannot both use standard output; drop --json, or give a file name"))
	}
	ctx, cancel := env.UntilSignal()
	defer cancel(nil)
	out, sync := interruptibleWriter(ctx, env.Stdout), func() error { return nil }
	if f, ok := regularFile(env.Stdout); ok {
		out, sync = &syncingWriter{f: f}, f.Sync
	}
	result, err := c.downloadArchive(ctx, env, out)
	if err == nil {
		err = sync()
	}
	if err != nil {
		if ctx.Err() != nil {
			err = shell.ErrInterrupted
		}
		return fmt.Errorf("the backup failed; discard its output: %w", err)
	}
	c.confirmStored(ctx, env)
	_, _ = fmt.Fprintf(env.Stderr, "Wrote %s to standard output: %s.\n", // the reader may be gone
		humanize.IBytes(uint64(result.Bytes)), describeBackup(&result.Manifest))
	return nil
}

// confirmStored notifies the cluster of a complete backup, for its metrics.
func (c *Cmd) confirmStored(ctx context.Context, env *shell.Env) {
	ctx, cancel := context.WithTimeout(ctx, c.Client.Timeout)
	defer cancel()
	resp, err := c.Client.Send(ctx, http.MethodPost, c.Client.Admin, "/backup/stored")
	if err == nil {
		if resp.StatusCode != http.StatusOK {
			err = operate.ReplyError(resp)
		}
		_ = resp.Body.Close() // the status is all that counts
	}
	if err != nil {
		warn(env, "the backup is complete, but the cluster has not recorded it, and may report it as overdue: %v", err)
	}
}

// syncEvery bounds the unsynced part of a backup. One large fsync could stall the log of a node on the same disk for long
// enough to cause an election.
const syncEvery = 4 << 20

// syncingWriter fsyncs its file after every syncEvery bytes.
type syncingWriter struct {
	f        *os.File
	unsynced int
}

// Write implements io.Writer.
func (w *syncingWriter) Write(p []byte) (int, error) {
	n, err := w.f.Write(p)
	w.unsynced += n
	if err == nil && w.unsynced >= syncEvery {
		w.unsynced, err = 0, w.f.Sync()
	}
	return n, err
}

// downloadArchive copies the node's archive to w, and verifies it on the way. --timeout limits each wait for data.
func (c *Cmd) downloadArchive(ctx context.Context, env *shell.Env, w io.Writer) (*backupResult, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(c.Client.Timeout, func() {
		cancel(fmt.Errorf("the node at %s sent nothing for %v (--timeout)", c.Client.Admin, c.Client.Timeout))
	})
	defer idle.Stop()
	resp, err := c.Client.Send(ctx, http.MethodPost, c.Client.Admin, "/backup?confirm")
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }() // the archive's own checksums decide whether it is complete
	if resp.StatusCode != http.StatusOK {
		return nil, backupRejected(resp)
	}
	var messages, total uint64
	report := newProgress(env.Stderr, "Backing up")
	body := &meteredReader{r: io.TeeReader(resp.Body, writerFunc(func(p []byte) (int, error) {
		idle.Stop() // a slow destination is not the node's fault
		return w.Write(p)
	}))}
	body.check = func() error {
		idle.Reset(c.Client.Timeout)
		report.update(messages, total, body.bytes)
		return nil
	}
	r, err := archive.NewReader(body)
	if err == nil {
		total = r.Manifest.Messages
		err = r.ReadAll(func(key, value []byte) error {
			if storage.IsMessageRow(key) {
				messages = min(messages+messagesIn(value), total) // a pack may still have removed ones
			}
			return nil
		})
	}
	report.printFinal(body.bytes, err)
	switch {
	case errors.Is(err, archive.ErrTruncated):
		return nil, fmt.Errorf("the connection to %s ended after %s; see its log",
			c.Client.Admin, humanize.IBytes(uint64(body.bytes)))
	case err != nil:
		return nil, archiveError(err)
	}
	printWarnings(env, &r.Manifest)
	return &backupResult{Manifest: r.Manifest, File: c.File, Bytes: body.bytes}, nil
}

// messagesIn returns how many messages the value of a message row holds, for the display of progress.
func messagesIn(row []byte) (n uint64) {
	if !pack.Is(row) || pack.Each(math.MaxUint64, row, func(pack.Record) bool { n++; return true }) != nil {
		return 1
	}
	return n
}

func backupRejected(resp *http.Response) error {
	if resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusMethodNotAllowed {
		return fmt.Errorf("%s does not offer backups; check --admin", resp.Request.URL.Host)
	}
	return operate.ReplyError(resp)
}

// publishFile durably gives a finished file its name, unless that name is taken.
func publishFile(from, to string) error {
	err := os.Link(from, to)
	switch {
	case err == nil:
		err = os.Remove(from)
	case errors.Is(err, fs.ErrExist) || shell.Exists(to):
		err = fmt.Errorf("another process has created %s", to)
	default: // a file system without hard links
		err = os.Rename(from, to)
	}
	if err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(to))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

func describeBackup(m *archive.Manifest) string {
	plural := func(n uint64, noun string) string {
		if n != 1 {
			noun += "s"
		}
		return fmt.Sprint(n) + " " + noun
	}
	return fmt.Sprintf("%s with %s, as of %s", plural(m.Streams, "stream"), plural(m.Messages, "message"),
		m.Created.Format(time.RFC3339))
}

// archiveError adds the remedy and the exit code to an error of reading an archive.
func archiveError(err error) error {
	switch {
	case errors.Is(err, archive.ErrNewer):
		return shell.Usage(fmt.Errorf("%w; use the release that the backed-up cluster runs, or a later one", err))
	case errors.Is(err, archive.ErrNotArchive):
		return shell.Usage(fmt.Errorf("%w; it must come from \"holdfast backup\", and be decompressed", err))
	case errors.Is(err, archive.ErrTruncated), errors.Is(err, archive.ErrCorrupt):
		return shell.Exit(shell.ExitCorrupt, fmt.Errorf("%w; use another copy or another backup", err))
	}
	return err
}
