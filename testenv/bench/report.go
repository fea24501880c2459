package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// runReport builds the systems and calls measure with a directory for their files. It writes the result, under a
// description of the machine, to out, and to the section of a document if nothing failed.
func runReport(
	ctx context.Context, c *reportConfig, to section, out io.Writer, measure func(*launcher, string) (string, error),
) error {
	return runResumable(ctx, &resumableConfig{reportConfig: *c}, to, out,
		func(l *launcher, dir string, _ *savedRuns) (string, error) { return measure(l, dir) })
}

// runResumable is runReport for a benchmark whose pieces can be measured in several runs.
func runResumable(
	ctx context.Context, c *resumableConfig, to section, out io.Writer,
	measure func(*launcher, string, *savedRuns) (string, error),
) error {
	saved, err := openSavedRuns(c.Resume)
	if err != nil {
		return err
	}
	if c.Update != "" {
		if err := to.update(c.Update, nil); err != nil {
			return err
		}
	}
	return withBuild(ctx, &c.reportConfig, saved, func(l *launcher, dir, heading string) error {
		results, failed := measure(l, dir, saved)
		text := heading + "\n\n" + results
		if _, err := io.WriteString(out, text); err != nil || failed != nil || c.Update == "" {
			return errors.Join(failed, err)
		}
		return to.update(c.Update, []byte(text))
	})
}

// withBuild builds the systems, and calls f with a directory for their files and a line about the versions and the machine.
func withBuild(
	ctx context.Context, c *reportConfig, saved *savedRuns, f func(l *launcher, dir, heading string) error,
) (err error) {
	root, err := filepath.Abs(c.Root)
	if err != nil {
		return err
	}
	dir, err := workDir(c.Dir, root)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	h, err := describe(ctx, root, dir)
	if err != nil {
		return err
	}
	bin, err := build(ctx, root, filepath.Join(root, "bin", "compared")) // kept, so that a short run skips the linker
	if err != nil {
		return err
	}
	h.holdfast = saved.addRevision(h.holdfast)
	heading := fmt.Sprintf("Holdfast %s against nats-server %s, %s. %s.", h.holdfast, h.natsServer, h.goVersion, h.machine)
	return f(&launcher{bin: bin}, dir, heading)
}
