package work

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/worker"
)

// maxControlLine is how much of a line on descriptor 3 is read, unless it is a checkpoint.
const maxControlLine = 4096

// output is the bounded part of a process's output. Each read method runs on its own goroutine until the end of
// its pipe, and has its own fields. A read error means that the pipe was closed after the process had been stopped.
type output struct {
	steps

	job  *worker.Job
	warn func(text string)

	result          []byte // with one byte too many if it must be truncated
	resultSize      int64  // of the whole output; 0 for a reply
	stdout, stderr  tail
	secrets         secretPatterns
	snooze, badLine error
	batches         []string // to wait for
	step            string   // the progress that followed a wait, and is saved only with it
}

// A tail keeps as much of the end of a stream as fits in an error, and the maskMargin before that.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	const size = jsapi.MaxJobErrorText + maskMargin
	*t = append(*t, p[max(len(p)-size, 0):]...)
	*t = (*t)[max(len(*t)-size, 0):]
	return len(p), nil
}

// last returns at most size bytes of masked text.
func (o *output) last(t tail, size int) string {
	text := bytes.TrimSpace(o.secrets.mask(t))
	return strings.TrimSpace(strings.ToValidUTF8(string(text[len(text)-max(min(size, len(text)), 0):]), ""))
}

// readResult keeps the start and the end of standard output.
func (o *output) readResult(r io.Reader) {
	r = io.TeeReader(r, &o.stdout)
	o.result, _ = io.ReadAll(io.LimitReader(r, jsapi.MaxJobValue+1))
	rest, _ := io.Copy(io.Discard, r)
	o.resultSize = int64(len(o.result)) + rest
}

// readError keeps the end of standard error.
func (o *output) readError(r io.Reader) { _, _ = io.Copy(&o.stderr, r) }

// explain adds the last output to the cause of a failure: that on standard error, or else that on standard output.
func (o *output) explain(cause error) error {
	room := jsapi.MaxJobErrorText - len(cause.Error()) - len(": ")
	if text := cmp.Or(o.last(o.stderr, room), o.last(o.stdout, room)); text != "" {
		return fmt.Errorf("%w: %s", cause, text)
	}
	return cause
}

// readControl acts on the lines of descriptor 3.
func (o *output) readControl(ctx context.Context, r io.Reader) {
	lines, warned := bufio.NewReaderSize(r, maxControlLine), false
	for {
		start, err := readLine(lines)
		if err != nil {
			if o.used && !errors.Is(err, io.EOF) { // a later line may have been a snooze, so the job is not done
				o.badLine = cmp.Or(o.badLine, errors.New("descriptor 3: the server did not answer in time"))
			}
			return
		}
		line := strings.TrimSpace(start)
		if len(start) == maxControlLine && strings.HasPrefix(line, "wait ") {
			o.badLine = cmp.Or(o.badLine, errors.New(`descriptor 3: a "wait" line is too long; write one for each batch`))
		}
		if err := o.actOnLine(ctx, line); err != nil && !warned {
			o.warn(err.Error())
			warned = true
		}
		if o.suspensions() > 1 {
			o.badLine = cmp.Or(o.badLine, errors.New(`descriptor 3: give only one of "snooze", "wait" and "await"`))
		}
	}
}

// actOnLine acts on one line of descriptor 3. Its error deserves only a warning.
func (o *output) actOnLine(ctx context.Context, line string) error {
	switch verb, arg, _ := strings.Cut(line, " "); verb {
	case "":
	case "progress":
		if len(o.batches) == 0 {
			return o.setProgress(arg)
		}
		o.step = arg
	case "snooze":
		o.setSnooze(strings.TrimSpace(arg))
	case "wait":
		o.addBatches(arg)
	case "checkpoint":
		o.checkpoint(ctx, arg)
	case "sync":
		o.sync()
	case "signal":
		o.signal(ctx, strings.TrimSpace(arg))
	case "await":
		o.setAwait(arg)
	default:
		o.badLine = cmp.Or(o.badLine, fmt.Errorf(
			"descriptor 3: %.80q starts with none of progress, snooze, wait, checkpoint, sync, signal and await", line))
	}
	return nil
}

// readLine returns the start of the next line. Of a checkpoint, it returns enough to detect whether that is too long.
func readLine(lines *bufio.Reader) (string, error) {
	part, more, err := lines.ReadLine()
	line := string(part)
	isCheckpoint := strings.HasPrefix(strings.TrimSpace(line), "checkpoint ")
	for more {
		part, more, _ = lines.ReadLine()
		if isCheckpoint && len(line) < 2*maxCheckpoint {
			line += string(part)
		}
	}
	return line, err
}

func (o *output) setProgress(text string) error {
	if len(text) <= jsapi.MaxJobProgress {
		return o.job.SetProgress(text)
	}
	return cmp.Or(o.job.SetProgress(strings.ToValidUTF8(text[:jsapi.MaxJobProgress], "")),
		fmt.Errorf("its progress was cut to %d bytes", jsapi.MaxJobProgress))
}

// isAmbiguous reports whether a duration on descriptor 3 is ambiguous, which fails the attempt.
func (o *output) isAmbiguous(text string) bool {
	err := duration.Check(text)
	if err != nil {
		o.badLine = cmp.Or(o.badLine, fmt.Errorf("descriptor 3: %w", err))
	}
	return err != nil
}

func (o *output) setSnooze(text string) {
	if o.isAmbiguous(text) {
		return
	}
	delay, err := jsapi.ParseDuration(text)
	if err != nil || delay < 0 || delay > jsapi.MaxJobDelay {
		o.badLine = cmp.Or(o.badLine,
			fmt.Errorf("descriptor 3: cannot snooze for %.80q; give a duration from 0s to 366d", text))
		return
	}
	o.snooze = worker.Snooze(delay)
}

func (o *output) addBatches(text string) {
	names := strings.Fields(strings.ReplaceAll(text, ",", " "))
	if len(names) == 0 || len(o.batches)+len(names) > jsapi.MaxJobAfter {
		o.badLine = cmp.Or(o.badLine, fmt.Errorf("descriptor 3: a job can wait for 1 to %d batches", jsapi.MaxJobAfter))
		return
	}
	o.batches = append(o.batches, names...)
}
