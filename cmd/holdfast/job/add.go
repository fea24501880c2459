package job

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const maxTaskName = 255

// Help returns the details for --help.
func (*addCmd) Help() string {
	return `It returns when the job is on disk. It retries through a leader change, and stores the job once.

    holdfast job add EMAILS send '{"to":"ada@example.com"}' --delay 10m
    holdfast job add EMAILS send --lines < emails.jsonl`
}

// Validate is called by the parser. After --subject, the argument that follows the queue is the payload.
func (c *addCmd) Validate() error {
	if c.Subject != "" && !c.Payload.Given {
		c.Task, c.Payload = natsclient.Verbatim{}, c.Task
	}
	o, task := &c.Options, c.Task.Text
	switch {
	case c.Task.Given && c.Subject != "":
		return errors.New("give a task or --subject, not both")
	case c.Task.Given && (!jsapi.ValidLiteral(task) || strings.ContainsAny(task[:1], `{["-`)):
		return fmt.Errorf("%.64q is not the name of a task; give one such as send, and then the payload", task)
	case len(task) > maxTaskName:
		return fmt.Errorf("the name of the task has %d bytes; give at most %d, and then the payload", len(task), maxTaskName)
	case c.Subject != "" && !jsapi.ValidLiteral(string(c.Subject)):
		return fmt.Errorf("--subject: %.64q is not a subject; give one without spaces or wildcards", c.Subject)
	case c.Lines && !c.readsInput():
		return errors.New("--lines reads standard input; leave the payload out")
	case c.Lines && c.waits():
		return errors.New(`--wait takes one job; with --lines, give --batch and use "holdfast job wait --batch"`)
	case c.Lines && cmp.Or(o.ID, o.Unique, o.Debounce) != "":
		return errors.New("--id, --unique and --debounce name one job, so they do not work with --lines")
	}
	_, err := o.headerLines()
	return cmp.Or(err, natsclient.CheckVisible(task), c.Access.Check("--"))
}

func (c *addCmd) readsInput() bool { return !c.Payload.Given || c.Payload.Text == "-" }

func (c *addCmd) waits() bool { return c.Wait || c.WaitTimeout != nil }

// Run enqueues one job, or one for each line.
func (c *addCmd) Run(p *natsclient.Process) error {
	flags, connected := &natsclient.ClientFlags{Server: c.Server, Access: c.Access, JSON: c.JSON}, false
	flags.Timeout = min(replyTimeout, c.EnqueueTimeout)
	err := p.Run(connectionName, flags, func(ctx context.Context, client *natsclient.Client) error {
		connected = true
		return c.add(ctx, client)
	})
	if !connected {
		return c.notStored(err)
	}
	return err
}

func (c *addCmd) notStored(cause error) error {
	if c.Lines {
		return fmt.Errorf("the jobs were not stored: %w", cause)
	}
	return fmt.Errorf("the job was not stored: %w", cause)
}

func (c *addCmd) add(ctx context.Context, client *natsclient.Client) error {
	q := &queue{name: c.Queue, scanLimit: defaultScan}
	out, err := c.open(ctx, q, client)
	if err != nil {
		return err
	}
	if c.Lines {
		return addLines(ctx, out)
	}
	payload, err := c.payload(ctx, out)
	if err != nil {
		return err
	}
	outcomes, err := out.enqueue(ctx, [][]byte{payload})
	if err != nil {
		return err
	}
	if outcomes[0].rejection != nil {
		return c.notStored(outcomes[0].rejection)
	}
	client.Flags.Timeout = replyTimeout // --enqueue-timeout does not apply to --wait
	return c.report(ctx, q, &outcomes[0])
}

// open checks the command against its queue, before anything is stored.
func (c *addCmd) open(ctx context.Context, q *queue, client *natsclient.Client) (*enqueuer, error) {
	if err := natsclient.Retry(ctx, c.EnqueueTimeout, func() error { return q.open(ctx, client) }); err != nil {
		if errors.Is(err, natsclient.ErrNoQueue) {
			err = fmt.Errorf("%w. Create it with: %s", err, q.CommandLine("holdfast", "queue", "add", q.name))
		}
		return nil, c.notStored(err)
	}
	if c.waits() && q.info.Config.History() == "" {
		return nil, fmt.Errorf("nothing was stored, because --wait needs the job's record, and %s", q.noHistory())
	}
	subject, subjectErr := c.subject(&q.info.Config)
	headers, err := c.Options.headerLines()
	out := &enqueuer{Client: client, queue: q.name, subject: subject, headers: headers, timeout: c.EnqueueTimeout}
	return out, cmp.Or(subjectErr, err)
}

// payload returns the argument, or else standard input. It does not wait for a terminal, unless the argument asks for that.
func (c *addCmd) payload(ctx context.Context, out *enqueuer) ([]byte, error) {
	payload := []byte(c.Payload.Text)
	if c.readsInput() && (c.Payload.Given || out.Terminal == nil) {
		var err error
		payload, err = io.ReadAll(io.LimitReader(readAhead(ctx, out.Stdin), int64(out.maxPayload())+1))
		if err != nil {
			return nil, fmt.Errorf("reading standard input: %w", err)
		}
	}
	if len(payload) > out.maxPayload() {
		return nil, out.tooLarge("the payload")
	}
	return natsclient.DecodeJSON(payload), nil
}

// report prints the job's sequence, or with --wait its result.
func (c *addCmd) report(ctx context.Context, q *queue, job *enqueued) error {
	text := fmt.Sprintf("Job %d is stored.", job.Seq)
	switch hasMessage := c.Options.Message != ""; {
	case hasMessage && job.Duplicate:
		text = fmt.Sprintf("Nothing was stored, because job %d has got a message with the same ID.", job.Seq)
	case hasMessage:
		text = fmt.Sprintf("Job %d has got the message.", job.Seq)
	case job.Duplicate:
		text = fmt.Sprintf("Nothing was stored, because job %d has the same ID or unique name.", job.Seq)
	}
	if !c.waits() {
		return q.Print(job, func(w io.Writer) { natsclient.Line(w, "%s", text) })
	}
	natsclient.Line(q.Stderr, "%s Waiting for its result.", text)
	wait := &waitCmd{
		Job: natsclient.Value(fmt.Sprint(job.Seq)), Lookup: lookupFlags{BySeq: true},
		Timeout: c.WaitTimeout, Result: !c.JSON,
	}
	q.pin.Set(job.queueID)
	err := wait.awaitJob(ctx, q, q.Client)
	if exit, ok := errors.AsType[*shell.ExitError](err); ok && exit.Code == exitTimeout {
		return shell.Exit(exitTimeout,
			fmt.Errorf("job %d did not end within --wait-timeout; it stays in the queue", job.Seq))
	}
	return err
}

// addLines enqueues the lines of standard input. Lines that arrive together share a message, and none waits for a later one.
// If one of them is rejected, it reads no more.
func addLines(ctx context.Context, out *enqueuer) (err error) {
	in := &lineReader{Reader: bufio.NewReaderSize(readAhead(ctx, decodeText(out.Stdin)), out.maxPayload()+len("\r\n"))}
	in.checker = lineChecker{out: out.Stderr}
	jobs := []enqueued{}
	for err == nil {
		payloads, numbers, readErr := in.next(out)
		var outcomes []enqueued
		outcomes, err = out.enqueue(ctx, payloads)
		if err != nil {
			first := slices.IndexFunc(outcomes, func(job enqueued) bool { return job.Seq == 0 && job.rejection == nil })
			err = fmt.Errorf("stopped at lines %d to %d: %w", numbers[first], in.number, err)
		}
		for i, job := range outcomes {
			job.Line = numbers[i]
			if job.rejection != nil {
				natsclient.Line(out.Stderr, "Line %d was not stored: %s", job.Line, job.rejection.Error())
				err = cmp.Or(err, fmt.Errorf("stopped after line %d, because jobs were rejected", in.number))
			} else if job.Seq != 0 {
				jobs = append(jobs, job)
			}
		}
		err = cmp.Or(err, readErr)
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return cmp.Or(err, out.Print(jobs, func(w io.Writer) {
		natsclient.Line(w, "Enqueued %s.", natsclient.Count(uint64(len(jobs)), "job"))
	}))
}

// lineReader reads payloads. Its buffer holds the longest one.
type lineReader struct {
	*bufio.Reader
	// number is that of the last line that was read.
	number  int
	checker lineChecker
}

// next waits for a line, and returns it with the following ones that have arrived. It also returns their line numbers. An
// error applies to the input after them.
func (r *lineReader) next(out *enqueuer) (payloads [][]byte, numbers []int, err error) {
	for limit := out.maxPayload(); err == nil && len(payloads) < wire.MaxEntries; {
		arrived, _ := r.Peek(r.Buffered()) // this cannot fail
		if len(payloads) > 0 && bytes.IndexByte(arrived, '\n') < 0 {
			break
		}
		var line []byte
		line, err = r.ReadSlice('\n')
		line = linePayload(line)
		switch {
		case len(line) > limit:
			err = out.tooLarge(fmt.Sprint("stopped at line ", r.number+1, ", which"))
			if bytes.ContainsRune(line, '\r') {
				err = errors.Join(err, r.checker.check(line, r.number+1))
			}
			return payloads, numbers, err
		case err != nil && !errors.Is(err, io.EOF):
			return payloads, numbers, fmt.Errorf("reading standard input after line %d: %w", r.number, err)
		case err == nil || len(line) > 0:
			r.number++
		}
		if len(bytes.TrimSpace(line)) > 0 {
			payloads, numbers = append(payloads, bytes.Clone(line)), append(numbers, r.number)
			if err := r.checker.check(line, r.number); err != nil {
				return nil, nil, fmt.Errorf("nothing was stored from line %d on, because %w", numbers[0], err)
			}
		}
	}
	return payloads, numbers, err
}
