package job

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxHeldPages bounds the memory for a job that emits faster than the command reads.
const maxHeldPages = 256

// Validate is called by the parser.
func (c *logsCmd) Validate() error { return c.Access.Check("--") }

// Run prints the log and the values of a job.
func (c *logsCmd) Run(p *natsclient.Process) error {
	q := &queue{name: c.Queue, scanLimit: c.Lookup.scanLimit()}
	flags := &natsclient.ClientFlags{Server: c.Server, Access: c.Access, Timeout: replyTimeout}
	flags.JSON = c.JSON
	return p.Run(connectionName, flags, func(ctx context.Context, client *natsclient.Client) error {
		var waiter waitCmd
		var job *jsapi.JobInfo
		err := waiter.start(ctx, q, client, func() (err error) {
			job, err = q.find(ctx, string(c.Job), &c.Lookup)
			return err
		})
		switch {
		case err != nil:
			return err
		case q.info.Config.History() == "":
			return fmt.Errorf("the output of jobs needs a history. %s", q.noHistory())
		case job.State == jsapi.JobSchedule:
			return fmt.Errorf("job %d is a schedule, which never runs itself; name a job on %s", job.Seq, job.Target)
		}
		r := &logReader{
			queue: q, request: jobclient.OutputRequest{Seq: job.Seq, Topics: c.Topic}, printed: map[string]uint64{},
		}
		if c.Follow {
			r.request.Wait = waitPerRequest.String()
			return waiter.await(ctx, q, r.catchUp)
		}
		return natsclient.Retry(ctx, findRetries, func() error {
			_, err := r.catchUp(ctx)
			return err
		})
	})
}

// logReader prints a job's output. It holds lines back until it has caught up, so that it can leave out the void ones.
type logReader struct {
	queue   *queue
	request jobclient.OutputRequest
	held    []jobclient.OutputLine
	printed map[string]uint64 // by step: the position of the last value that was printed
	found   bool              // it has printed a line
}

// catchUp prints the new lines, and reports whether the job has ended.
func (r *logReader) catchUp(ctx context.Context) (ended bool, err error) {
	q, request := r.queue, r.request
	page := jobclient.OutputPage{More: true}
	for pages := 1; page.More; pages++ {
		page, err = q.Jobs.ReadOutput(ctx, q.name, request)
		if err != nil {
			return false, err
		}
		r.request.Seq, r.request.After = page.Seq, page.Next
		request = r.request
		request.Wait = ""
		r.holdPage(&page)
		if !page.More || pages%maxHeldPages == 0 {
			if err := r.printHeld(); err != nil {
				return false, err
			}
		}
	}
	r.describeEnd(&page)
	return page.End != nil, nil
}

func (r *logReader) holdPage(page *jobclient.OutputPage) {
	if page.Gap {
		r.held = []jobclient.OutputLine{{Type: jobclient.LineGap, Reason: "the oldest ones are no longer stored"}}
	}
	for _, line := range page.Lines {
		if line.Type == jobclient.LineVoid {
			r.held = slices.DeleteFunc(r.held, line.Withdraws)
		}
		if line.Type != jobclient.LineVoid || r.withdrawsPrinted(&line) {
			r.held = append(r.held, line)
		}
	}
}

func (r *logReader) withdrawsPrinted(void *jobclient.OutputLine) bool {
	for step, position := range r.printed {
		if void.Withdraws(jobclient.OutputLine{Step: step, Position: position}) {
			return true
		}
	}
	return false
}

func (r *logReader) printHeld() error {
	var text bytes.Buffer
	for _, line := range r.held {
		r.found = true
		if line.Type == "" && line.Topic != jobclient.TopicLog {
			r.printed[line.Step] = line.Position
		}
		if !r.queue.Flags.JSON {
			describeOutputLine(&text, &line)
		} else if err := r.queue.Print(line, nil); err != nil {
			return err
		}
	}
	r.held = nil
	_, err := text.WriteTo(r.queue.Stdout)
	return err
}

// describeOutputLine indents the further lines of a text, so that they cannot pass for lines of their own.
func describeOutputLine(w io.Writer, line *jobclient.OutputLine) {
	switch {
	case line.Type == jobclient.LineGap:
		natsclient.Line(w, "-- Lines are missing here: %s.", line.Reason)
	case line.All:
		natsclient.Line(w, "-- The values above no longer count, because the job has started over.")
	case line.Type == jobclient.LineVoid && line.Step != "":
		natsclient.Line(w, "-- The values of the last try of step %s no longer count.", line.Step)
	case line.Type == jobclient.LineVoid:
		natsclient.Line(w, "-- The values of the last run no longer count.")
	case line.Type == "":
		prefix := line.Topic + ":"
		if line.Topic == jobclient.TopicLog {
			at := time.UnixMilli(line.Time).Format("2006-01-02T15:04:05.000Z07:00")
			prefix = fmt.Sprintf("%s %-5s attempt %d:", at, line.Level, line.Attempt)
		}
		if line.Step != "" {
			prefix = strings.TrimSuffix(prefix, ":") + " (" + line.Step + "):"
		}
		text, _ := line.Text()
		for part := range strings.SplitSeq(strings.TrimSuffix(text, "\n"), "\n") {
			natsclient.Line(w, "%s %s", prefix, strings.ReplaceAll(part, "\t", "    "))
			prefix = "   "
		}
	}
}

// describeEnd writes the notices that follow the last page.
func (r *logReader) describeEnd(page *jobclient.OutputPage) {
	w, follows := r.queue.Stderr, r.request.Wait != ""
	switch {
	case follows && page.End == nil:
		return
	case !r.found && len(r.request.Topics) > 0:
		natsclient.Line(w, "Job %d has no lines of these topics.", page.Seq)
	case !r.found:
		natsclient.Line(w, "Job %d has no output. A handler writes it with job.log and job.emit, "+
			"and a program through holdfast work --log-stderr.", page.Seq)
	}
	if follows {
		natsclient.Line(w, "Job %d is %s.", page.Seq, cmp.Or(string(page.End.State), "over"))
	}
	if page.Incomplete {
		natsclient.Line(w, "The output is incomplete: lines are missing, or they are not from the run that ended the job.")
	}
}
