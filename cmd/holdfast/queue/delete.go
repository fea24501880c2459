package queue

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Run deletes the queue last. A running worker declares it again at once, and would adopt streams that are about to be
// deleted. A repeat deletes the rest.
func (r *rmCmd) Run(p *natsclient.Process) error {
	return run(p, &r.Client, func(ctx context.Context, c *client) error {
		streams, err := r.streams(ctx, c)
		if err != nil {
			return err
		}
		var names, what []string
		for _, s := range streams {
			names, what = append(names, s.Config.Name), append(what, fmt.Sprintf("%s (%s)", s.Config.Name, contents(s)))
		}
		if err := r.confirm(ctx, c, streams[0], strings.Join(what, " and ")); err != nil {
			return err
		}
		for _, name := range slices.Backward(names) {
			_, err := natsclient.Request[jsapi.Response](ctx, c.Client, c.Subject(jsapi.VerbStreamDelete, name), nil)
			if err != nil {
				return fmt.Errorf("deleting %q: %w; repeating the command deletes what is left", name, err)
			}
		}
		return c.Print(map[string][]string{"deleted": names}, func(w io.Writer) {
			line(w, "Deleted %s.", strings.Join(names, " and "))
		})
	})
}

// confirm checks the queue again after the prompt, during which jobs or workers may have arrived.
func (r *rmCmd) confirm(ctx context.Context, c *client, first *jsapi.StreamInfo, what string) error {
	if err := r.checkUnused(ctx, c, first); err != nil || r.Force {
		return err
	}
	if err := c.Confirm(ctx, "delete "+what); err != nil {
		return err
	}
	return r.checkUnused(ctx, c, first)
}

// checkUnused rejects a queue that has jobs or connected workers, unless the command has --permanent.
func (r *rmCmd) checkUnused(ctx context.Context, c *client, stream *jsapi.StreamInfo) error {
	if r.Permanent || !stream.Config.IsJobQueue() {
		return nil
	}
	const anyway = "To delete the queue anyway, add --permanent"
	name := stream.Config.Name
	jobs, errJobs := c.countJobs(ctx, name)
	workers, errWorkers := c.Jobs.Workers(ctx, name)
	if err := cmp.Or(errJobs, errWorkers); err != nil {
		return fmt.Errorf("nothing was deleted, because the jobs and workers of %s are unknown: %w. %s", name, err, anyway)
	}
	var reasons []string
	if jobs > 0 {
		reasons = append(reasons, fmt.Sprintf("It has %s, and a delete cannot be undone. Use %q, which can be undone.",
			count(jobs, "job"), c.CommandLine("holdfast", "queue", "purge", name)))
	}
	if connected := uint64(len(workers.Workers) + workers.Omitted); connected > 0 {
		reasons = append(reasons, fmt.Sprintf("It has %s, which would declare it again without its schedules, limits "+
			"and IDs. Stop its workers first.", count(connected, "connected worker")))
	}
	if reasons == nil {
		return nil
	}
	return fmt.Errorf("queue %s was not deleted. %s %s", name, strings.Join(reasons, " "), anyway)
}

// countJobs returns the number of a queue's messages that are not schedules.
func (c *client) countJobs(ctx context.Context, name string) (uint64, error) {
	var schedules uint64
	err := c.Jobs.ScanJobs(ctx, name, jsapi.JobListRequest{State: jsapi.JobSchedule}, func(*jsapi.JobInfo) bool {
		schedules++
		return true
	})
	if err != nil {
		return 0, err
	}
	queue, err := c.Queue(ctx, name)
	if err != nil {
		return 0, err
	}
	return queue.State.Msgs - min(schedules, queue.State.Msgs), nil
}

// streams returns the streams to delete, the queue first.
func (r *rmCmd) streams(ctx context.Context, c *client) ([]*jsapi.StreamInfo, error) {
	queue, letters, missing := c.queueOrOrphan(ctx, r.Name)
	histories, err := r.histories(ctx, c, queue)
	nothingToRemove := len(histories) == 0 && missing != nil
	if err != nil || nothingToRemove {
		return nil, cmp.Or(missing, err)
	}
	var streams []*jsapi.StreamInfo
	if queue != nil {
		streams = append(streams, queue)
	}
	if letters != nil && !r.KeepDeadLetters {
		streams = append(streams, letters)
	}
	streams = append(streams, histories...)
	if len(streams) == 0 {
		return nil, fmt.Errorf("only the dead-letter stream %q is left, and --keep-dead-letters keeps it",
			letters.Config.Name)
	}
	return streams, nil
}

// histories returns the history of a queue. If the queue is nil, it returns the orphaned histories that the argument names.
func (r *rmCmd) histories(ctx context.Context, c *client, queue *jsapi.StreamInfo) ([]*jsapi.StreamInfo, error) {
	if queue != nil {
		history, err := c.Companion(ctx, &queue.Config, jobclient.History)
		if history == nil {
			return nil, err
		}
		return []*jsapi.StreamInfo{history}, nil
	}
	streams, err := c.streams(ctx)
	return slices.DeleteFunc(orphans(streams), func(s *jsapi.StreamInfo) bool {
		belongsToOther := s.Config.HistoryFor() != r.Name && s.Config.Name != r.Name
		return s.Config.HistoryFor() == "" || belongsToOther
	}), err
}
