package work

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/worker"
)

// maxCheckpoint is the longest checkpoint of a program. The next run gets it in a variable, which Linux limits to 128 KiB.
const maxCheckpoint = 64 << 10

// steps is the part of an output that concerns checkpoints and signals. Its replies go to descriptor 4.
type steps struct {
	answers io.Writer
	used    bool    // the reader has waited for the server
	await   error   // the wait for a signal
	unsaved *string // the latest checkpoint, if the server has not confirmed it
	next    *string // the checkpoint that followed a suspension, and is saved only with it
}

// checkpoint saves a checkpoint, or keeps it for the suspension that was asked for.
func (o *output) checkpoint(ctx context.Context, text string) {
	switch {
	case len(text) > maxCheckpoint:
		o.unsaved = nil
		o.badLine = cmp.Or(o.badLine, fmt.Errorf("descriptor 3: a checkpoint has at most %d bytes", maxCheckpoint))
	case o.suspensions() > 0:
		o.next = &text
	default:
		o.used, o.unsaved = true, &text
		if err := o.job.SaveCheckpoint(ctx, []byte(text)); err == nil {
			o.unsaved = nil
		} else if ctx.Err() == nil {
			o.badLine = cmp.Or(o.badLine, err)
		}
	}
}

// sync reports to the program whether its checkpoints are saved.
func (o *output) sync() {
	if o.unsaved == nil && o.badLine == nil {
		o.answer("saved")
	} else {
		o.answer("failed")
	}
}

// signal sends the program the value of a signal, on one line.
func (o *output) signal(ctx context.Context, name string) {
	o.used = true
	switch value, ok, err := o.job.Signal(ctx, name); {
	case err != nil:
		o.badLine = cmp.Or(o.badLine, err)
		o.answer("failed")
	case ok:
		o.answer("value " + strings.NewReplacer("\r", " ", "\n", " ").Replace(string(value)))
	default:
		o.answer("none")
	}
}

func (o *output) answer(line string) { _, _ = io.WriteString(o.answers, line+"\n") } // the process may have exited

func (o *output) setAwait(args string) {
	name, text, limited := strings.Cut(strings.TrimSpace(args), " ")
	if o.isAmbiguous(text) {
		return
	}
	timeout, err := jsapi.ParseDuration(strings.TrimSpace(text))
	badTimeout := limited && (err != nil || timeout <= 0 || timeout > jsapi.MaxJobDelay)
	if name == "" || badTimeout {
		o.badLine = cmp.Or(o.badLine,
			errors.New(`descriptor 3: "await" takes the name of a signal, and optionally a timeout of up to 366d`))
		return
	}
	o.await = worker.WaitForSignal(name, timeout)
}

// suspensions counts the kinds of suspension that the program has asked for.
func (o *output) suspensions() (n int) {
	for _, asked := range []bool{o.snooze != nil, len(o.batches) > 0, o.await != nil} {
		if asked {
			n++
		}
	}
	return n
}

// withCheckpoint adds a checkpoint, which may be nil, to a suspension.
func withCheckpoint(suspension error, text *string) error {
	if text == nil {
		return suspension
	}
	return worker.WithCheckpoint(suspension, []byte(*text))
}
