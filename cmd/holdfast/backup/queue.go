package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// dryRunTimeout bounds each request of a --dry-run, which scripts also use while the cluster is down.
const dryRunTimeout = 2 * time.Second

// Run restores one queue into a running cluster. It verifies the whole backup before it sends anything.
func (c *QueueCmd) Run(env *shell.Env) error {
	ctx, cancel := env.UntilSignal()
	defer cancel(nil)
	f, err := c.openBackup(ctx, env)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // nothing in it needs to last
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	whole := func() *io.SectionReader { return io.NewSectionReader(f, 0, size) }
	finder := newQueueFinder(c.Name)
	if err := readWithProgress(ctx, newProgress(env.Stderr, "Verifying"), whole(), finder.readBackup); err != nil {
		return fmt.Errorf("nothing was restored: %s: %w", c.File, archiveError(err))
	}
	printWarnings(env, &finder.manifest)
	found, err := finder.choose(c.Account)
	if err != nil {
		return fmt.Errorf("%s: %w", c.File, err)
	}
	found.saved.ReplaceEmpty, found.saved.KeepSequences = c.ReplaceEmpty, c.KeepSequences
	found.saved.RepeatEnded, found.saved.IncludeErased = !c.SkipEnded, c.IncludeErased
	if c.DryRun {
		err = c.preview(ctx, env, found)
	} else {
		err = c.restore(ctx, env, found, whole)
	}
	if err != nil {
		return err
	}
	found.findErased()
	return c.printResult(env, found)
}

// preview finds what was erased since the backup. If no node replies, it only warns.
func (c *QueueCmd) preview(ctx context.Context, env *shell.Env, q *foundQueue) error {
	c.Client.Timeout = min(c.Client.Timeout, dryRunTimeout)
	err := c.readErasures(ctx, q)
	if err != nil && ctx.Err() == nil {
		warn(env, "%v", err)
		return nil
	}
	return err
}

func (c *QueueCmd) restore(ctx context.Context, env *shell.Env, q *foundQueue, backup func() *io.SectionReader) error {
	if err := c.readErasures(ctx, q); err != nil {
		return fmt.Errorf("nothing was restored: %w", err)
	}
	q.saved.Erasures = q.erasures.Encode()
	upload := queueUpload{env: env, client: &c.Client, queue: &q.saved, backup: backup}
	if err := upload.run(ctx); err != nil {
		return err
	}
	omitted, err := upload.awaitCatchUp(ctx)
	q.Omitted, q.Repeated = omitted, upload.repeated
	return err
}

// openBackup returns a file that can be read more than once.
func (c *QueueCmd) openBackup(ctx context.Context, env *shell.Env) (*os.File, error) {
	if c.File == standardStream {
		c.File = "standard input"
		return spoolStdin(ctx, env)
	}
	newest, err := newestOfSeries(c.File)
	if err != nil {
		return nil, err
	}
	c.File = newest
	info, err := os.Stat(c.File)
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file", c.File)
	}
	if err != nil {
		return nil, shell.Usage(fmt.Errorf(`%w; give the queue, and then a file that "holdfast backup" or `+
			`"holdfast archive export" wrote`, err))
	}
	return os.Open(c.File)
}

// spoolStdin copies standard input to a temporary file without a name.
func spoolStdin(ctx context.Context, env *shell.Env) (*os.File, error) {
	if shell.IsTerminal(env.Stdin) {
		return nil, shell.Usage(errors.New("standard input is a terminal; pipe a backup to this command, or give a file"))
	}
	const failure = "cannot keep a copy of standard input: %w; set TMPDIR to a directory with space for the backup"
	f, err := os.CreateTemp("", "holdfast-backup-*")
	if err != nil {
		return nil, fmt.Errorf(failure, err)
	}
	err = os.Remove(f.Name())
	if err == nil {
		_, err = io.Copy(f, interruptibleReader(ctx, env.Stdin))
	}
	switch {
	case err == nil:
		return f, nil
	case ctx.Err() == nil:
		err = fmt.Errorf(failure, err)
	}
	return nil, errors.Join(err, f.Close())
}

func (c *QueueCmd) printResult(env *shell.Env, q *foundQueue) error {
	q.File, q.Restored = c.File, !c.DryRun
	if printed, err := c.Client.Print(env, q); printed {
		return err
	}
	verb := "Restored"
	if c.DryRun {
		verb = "Would restore"
	} else if q.Repeated {
		verb = "An earlier command has restored"
	}
	env.Line("%s queue %q of account %q as of %s, from %s.",
		verb, q.Queue, q.Account, q.Created.Format(time.RFC3339), c.File)
	env.Line("  Jobs and schedules  %d\n  Dead letters        %d\n  History records     %d",
		q.Jobs, q.DeadLetters, q.Records)
	if q.PassedDeadlines > 0 {
		env.Line("  Past a deadline     %d (their TTLs or waits have timed out since the backup)", q.PassedDeadlines)
	}
	c.printErased(env, q)
	switch {
	case c.DryRun:
	case q.Consumers == 0:
		env.Line("It has no consumer to pause, so the first worker that declares it starts its jobs.")
	default:
		env.Line("The queue arrives paused. Every job of the backup runs, even if it has ended since.")
		env.Line("Cancel the jobs that must not run. Then start the queue:\n\n  holdfast queue resume %s",
			shell.Quote(q.Queue))
	}
	return nil
}
