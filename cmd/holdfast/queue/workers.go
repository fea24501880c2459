package queue

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Run lists the workers of a queue, and the jobs that they run.
func (l *workersCmd) Run(p *natsclient.Process) error {
	return run(p, &l.Client, func(ctx context.Context, c *client) error {
		queue, err := c.Queue(ctx, l.Name)
		if err != nil {
			return err
		}
		consumers, err := c.consumers(ctx, l.Name)
		if err != nil {
			return err
		}
		list, err := c.Jobs.Workers(ctx, l.Name)
		if err != nil {
			return err
		}
		return c.Print(list, func(w io.Writer) {
			describeWorkers(w, &list, queue.TimeStamp)
			for _, consumer := range consumers {
				if consumer.NoWorker() {
					line(w, "\nConsumer %s has %s and no worker.",
						consumer.Name, count(consumer.Holdfast.Ready, "ready job"))
				}
			}
		})
	})
}

func describeWorkers(w io.Writer, list *jsapi.JobWorkersResponse, now time.Time) {
	if len(list.Workers) == 0 {
		line(w, "No worker is running a job or asking for one.")
		return
	}
	line(w, "WORKER\tCONSUMER\tASKING FOR\tRUNNING\tJOBS")
	for _, worker := range list.Workers {
		jobs := describeLeases(&worker, now)
		line(w, "%s\t%s\t%d\t%d\t%s",
			cmp.Or(worker.Name, "(unnamed)"), worker.Consumer, worker.Free, worker.Running, jobs[0])
		for _, job := range jobs[1:] {
			line(w, "\t\t\t\t%s", job)
		}
	}
	if list.Omitted > 0 {
		line(w, "\nNot listed: %s.", count(uint64(list.Omitted), "further worker"))
	}
	if slices.ContainsFunc(list.Workers, func(worker jsapi.JobWorker) bool { return worker.Name == "" }) {
		line(w, "\n(unnamed) adds up the workers whose name is unknown. Holdfast's libraries send one.\n"+
			"Other clients have the name of their NATS connection, if that goes to the node that leads the queue.")
	}
}

// describeLeases returns at least one line about the jobs of a worker.
func describeLeases(worker *jsapi.JobWorker, now time.Time) (lines []string) {
	for _, job := range worker.Jobs {
		age := natsclient.RoughDuration(now.Sub(job.Started))
		text := fmt.Sprintf("%d %s, for %s", job.Seq, cmp.Or(job.Task, "(removed)"), age)
		if job.Attempts > 1 {
			text += fmt.Sprintf(", attempt %d", job.Attempts)
		}
		lines = append(lines, text)
	}
	switch unlisted := worker.Running - len(worker.Jobs); {
	case worker.Running == 0:
		return []string{"-"}
	case unlisted > 0:
		return append(lines, fmt.Sprintf("%d not listed", unlisted))
	}
	return lines
}
