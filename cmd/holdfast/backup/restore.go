package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
)

// Run builds a node of a new cluster from a backup. It verifies a whole file before it writes anything.
func (c *RestoreCmd) Run(env *shell.Env) (err error) {
	c.part, err = parsePart(c.Part)
	if err != nil {
		return err
	}
	if !c.VerifyOnly {
		if err := backup.CheckRestore(c.DataDir, c.NodeID); err != nil {
			return err
		}
	}
	if c.File == standardStream {
		return c.restoreFromStdin(env)
	}
	c.File, err = newestOfSeries(c.File)
	if err != nil {
		return err
	}
	info, err := os.Stat(c.File)
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file", c.File)
	}
	if err != nil {
		return shell.Usage(fmt.Errorf(`%w; give a file that "holdfast backup" wrote, or - for standard input; `+
			`for an archive, first run "holdfast archive export"`, err))
	}
	f, err := os.Open(c.File)
	if err != nil {
		return shell.Usage(err)
	}
	defer func() { _ = f.Close() }() // read only
	ctx, cancel := env.UntilSignal()
	defer cancel(nil)
	whole := func() *io.SectionReader { return io.NewSectionReader(f, 0, info.Size()) }
	if err := readWithProgress(ctx, newProgress(env.Stderr, "Verifying"), whole(), backup.Check); err != nil {
		return fmt.Errorf("%s: %w", c.File, archiveError(err))
	}
	r, err := archive.NewReader(whole())
	if err == nil {
		printWarnings(env, &r.Manifest)
		err = warnOfClock(env, r)
	}
	if err != nil {
		return err
	}
	if c.VerifyOnly {
		env.Line("%s is intact: %s.", c.File, describeBackup(&r.Manifest))
		return nil
	}
	var cluster string
	err = readWithProgress(ctx, newProgress(env.Stderr, "Restoring"), whole(), func(backup io.Reader) (err error) {
		cluster, err = c.restoreArchive(ctx, backup)
		return err
	})
	if err != nil {
		return fmt.Errorf("nothing was restored: %w", archiveError(err))
	}
	c.printNextSteps(env, &r.Manifest, cluster)
	return nil
}

func (c *RestoreCmd) restoreArchive(ctx context.Context, r io.Reader) (cluster string, err error) {
	opts := backup.RestoreOptions{Part: c.part, KeepSequences: c.KeepSequences}
	return backup.Restore(ctx, r, c.DataDir, c.NodeID, opts)
}

// restoreFromStdin restores from standard input in one pass. Each block is verified before it is used, and the restore
// removes what it wrote if a later block is bad or missing.
func (c *RestoreCmd) restoreFromStdin(env *shell.Env) error {
	if shell.IsTerminal(env.Stdin) {
		return shell.Usage(errors.New("standard input is a terminal; pipe a backup to this command, or give a file"))
	}
	ctx, cancel := env.UntilSignal()
	defer cancel(nil)
	var cluster string
	step := "Restoring"
	failure := "nothing was restored"
	read := func(backup io.Reader) (err error) {
		cluster, err = c.restoreArchive(ctx, backup)
		return err
	}
	if c.VerifyOnly {
		step = "Verifying"
		failure = "standard input"
		read = backup.Check
	}
	report := newProgress(env.Stderr, step)
	report.unsized = true
	in := &meteredReader{r: interruptibleReader(ctx, env.Stdin)}
	in.check = func() error {
		report.update(0, 0, in.bytes)
		return nil
	}
	var head bytes.Buffer // the blocks that hold the manifest and the metadata group
	r, err := archive.NewReader(io.TeeReader(in, &head))
	if err == nil {
		printWarnings(env, &r.Manifest)
		err = warnOfClock(env, r)
	}
	if err == nil {
		err = read(io.MultiReader(&head, in))
	}
	report.printFinal(in.bytes, err)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", failure, archiveError(err))
	case c.VerifyOnly:
		env.Line("The backup is intact: %s.", describeBackup(&r.Manifest))
	default:
		c.printNextSteps(env, &r.Manifest, cluster)
	}
	return nil
}

func readWithProgress(ctx context.Context, report *progress, file *io.SectionReader, read func(io.Reader) error) error {
	m := &meteredReader{r: file}
	m.check = func() error {
		if ctx.Err() != nil {
			return shell.ErrInterrupted
		}
		report.update(uint64(m.bytes), uint64(file.Size()), m.bytes)
		return nil
	}
	err := read(m)
	report.printFinal(m.bytes, err)
	return err
}

// parsePart reads the value of --part. An empty one stands for the whole backup.
func parsePart(text string) (part backup.Part, err error) {
	if text == "" {
		return part, nil
	}
	number, of, _ := strings.Cut(text, "/")
	part.Number, err = strconv.Atoi(number)
	if err == nil {
		part.Of, err = strconv.Atoi(of)
	}
	if err != nil || part.Of == 0 {
		return part, shell.Usage(fmt.Errorf("--part: is %q; give K/N, such as 2/9 on the second of nine nodes", text))
	}
	return part, part.Check()
}

func (c *RestoreCmd) printNextSteps(env *shell.Env, m *archive.Manifest, cluster string) {
	serve := fmt.Sprintf("  holdfast serve --data-dir %s --node-id %s", shell.Quote(c.DataDir), c.NodeID)
	if groups := m.GroupsSetting(); groups != 1 {
		serve += fmt.Sprintf(" --groups %d", groups)
	}
	if m.Copies != 0 {
		serve += fmt.Sprintf(" --copies %d", m.Copies)
	}
	if !c.KeepSequences {
		defer env.Line("New messages skip a billion sequences or more, so none is used twice. " +
			"If nats-server 2.14 or earlier mirrors these streams, restore with --keep-sequences instead.")
	}
	defer env.Line("Jobs that finished after the backup run again. Repeat any later erasure before you start workers.")
	if c.part.Of > 1 {
		env.Line("Restored part %s of %s.", c.part, describeBackup(m))
		env.Line("Restore each other part on a node of its own. Then start all %d nodes, in any order:\n", c.part.Of)
		env.Line("%s --bootstrap-expect %d --join ADDRESSES\n", serve, c.part.Of)
		env.Line("Add your usual cluster flags. The cluster opens once every part has been copied to its other nodes.")
		return
	}
	env.Line("Restored %s.", describeBackup(m))
	env.Line("%s now holds node %s of the new cluster %s. Start it first:\n", c.DataDir, c.NodeID, cluster)
	env.Line("%s\n", serve)
	env.Line("For more than one node, add your usual cluster flags (--bootstrap-expect and --join, or --peers).")
	env.Line("Then start the others with empty data directories; they copy the data. Do not restore on them too.")
}
