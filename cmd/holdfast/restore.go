package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/holdfast-mq/holdfast/cmd/internal/archive"
	"github.com/holdfast-mq/holdfast/cmd/node"
)

// Run builds the first node of a new cluster from a backup. It verifies the whole backup before it writes anything.
func (c *restoreCmd) Run(env *environment) error {
	if !c.VerifyOnly {
		if err := node.CheckRestore(c.DataDir, c.NodeID); err != nil {
			return err
		}
	}
	info, err := os.Stat(c.File)
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file", c.File)
	}
	if err != nil {
		return usage(fmt.Errorf("%w; give a file that \"holdfast backup\" wrote", err))
	}
	f, err := os.Open(c.File)
	if err != nil {
		return usage(err)
	}
	defer func() { _ = f.Close() }() // read only
	ctx, cancel := untilSignal(env)
	defer cancel()
	whole := func() *io.SectionReader { return io.NewSectionReader(f, 0, info.Size()) }
	if err := readWithProgress(ctx, newProgress(env.stderr, "Verifying"), whole(), node.CheckBackup); err != nil {
		return fmt.Errorf("%s: %w", c.File, archiveError(err))
	}
	r, err := archive.NewReader(whole())
	if err != nil {
		return err
	}
	if c.VerifyOnly {
		env.say("%s is intact: %s.", c.File, describeBackup(&r.Manifest))
		return nil
	}
	var cluster string
	err = readWithProgress(ctx, newProgress(env.stderr, "Restoring"), whole(), func(backup io.Reader) (err error) {
		cluster, err = node.Restore(ctx, backup, c.DataDir, c.NodeID)
		return err
	})
	if err != nil {
		return fmt.Errorf("nothing was restored: %w", archiveError(err))
	}
	c.printNextSteps(env, &r.Manifest, cluster)
	return nil
}

func readWithProgress(ctx context.Context, report *progress, file *io.SectionReader, read func(io.Reader) error) error {
	m := &meteredReader{r: file}
	m.check = func() error {
		if ctx.Err() != nil {
			return errors.New("interrupted")
		}
		report.update(uint64(m.bytes), uint64(file.Size()), m.bytes)
		return nil
	}
	err := read(m)
	report.end(m.bytes, err)
	return err
}

func (c *restoreCmd) printNextSteps(env *environment, m *archive.Manifest, cluster string) {
	groups := ""
	if n := len(m.Groups) - 1; n != 1 {
		groups = fmt.Sprintf(" --groups %d", n)
	}
	env.say("Restored %s.", describeBackup(m))
	env.say("%s now holds node %s of the new cluster %s. Start it first:\n", c.DataDir, c.NodeID, cluster)
	env.say("  holdfast serve --data-dir %s%s\n", c.DataDir, groups)
	env.say("For more than one node, add your usual cluster flags (--bootstrap-expect and --join, or --peers).")
	env.say("Then start the others with empty data directories; they copy the data. Do not restore on them too.")
}
