package tenant

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// maxPasses bounds the passes that find something. The end of a job can store a failure job or a dead letter.
	maxPasses   = 10
	runningPoll = 250 * time.Millisecond
	// maxWait bounds the wait for handlers. A worker keeps the lease of an abandoned one for a little longer.
	maxWait   = time.Minute
	maxListed = 20
)

// erased counts what the command has deleted. A request that is repeated after a leader change lowers the counts.
type erased struct {
	Tenant      string `json:"tenant"`
	Schedules   uint64 `json:"schedules"`
	Jobs        uint64 `json:"jobs"`
	DeadLetters uint64 `json:"dead_letters"`
	Records     uint64 `json:"records"`
}

// Run asks, and then pauses the tenant, deletes all that it has, and clears its settings.
func (e *eraseCmd) Run(p *natsclient.Process) error {
	r := &e.Ref
	return r.run(p, func(ctx context.Context, c *natsclient.Client) error {
		info, _, err := r.read(ctx, c)
		if err != nil {
			return err
		}
		if !e.Force {
			err = c.Confirm(
				ctx,
				fmt.Sprintf("erase tenant %q from %s: its %s, and its schedules, dead letters, records and settings",
					info.Tenant, r.Queue, describeLoad(info)),
			)
		}
		if err == nil {
			err = r.configure(ctx, c, "", map[string]any{"paused": true})
		}
		if err != nil {
			return err
		}
		total := &erased{Tenant: info.Tenant}
		if err := r.eraseAll(ctx, c, total); err != nil {
			return fmt.Errorf("%w; the tenant stays paused, and it is safe to repeat the command", err)
		}
		return c.Print(total, func(w io.Writer) {
			if *total == (erased{Tenant: total.Tenant}) {
				natsclient.Line(w, "Found no schedule, job, dead letter or record of tenant %q in %s. "+
					"Check the tenant's name, unless it was erased before.", total.Tenant, r.Queue)
				return
			}
			natsclient.Line(w, "Erased tenant %q from %s: %s, %s, %s and %s.", total.Tenant, r.Queue,
				natsclient.Count(total.Schedules, "schedule"), natsclient.Count(total.Jobs, "job"),
				natsclient.Count(total.DeadLetters, "dead letter"), natsclient.Count(total.Records, "record"))
		})
	})
}

func (r *ref) eraseAll(ctx context.Context, c *natsclient.Client, total *erased) error {
	// This erases the jobs that are kept for an undo. It also records the erasure for the backups, even if the queue has
	// nothing.
	reply, err := c.Jobs.ChangeJobs(ctx, r.Queue, jsapi.JobBulkRequest{
		Action: "cancel", Erase: true, Tenant: string(r.Tenant), State: jsapi.JobSchedule, Seqs: []uint64{0},
	})
	if err != nil {
		return err
	}
	total.Jobs = reply.Changed
	for range maxPasses {
		selection := jsapi.JobListRequest{Tenant: string(r.Tenant), State: jsapi.JobRunning}
		running, err := c.Jobs.SearchAll(ctx, r.Queue, jsapi.JobSearchRequest{JobListRequest: selection})
		if err != nil {
			return err
		}
		found, err := r.erasePass(ctx, c, total)
		if err == nil {
			err = awaitWorkers(ctx, c.Stderr, running, func() (uint64, error) {
				info, _, err := r.read(ctx, c)
				if err != nil {
					return 0, err
				}
				return info.Running, nil
			})
		}
		if err != nil {
			return err
		}
		if found {
			continue
		}
		return r.configure(ctx, c, "", nil)
	}
	return errors.New("the tenant still gets new jobs, so stop its producers first")
}

// erasePass deletes what the tenant has now, and reports whether that was anything.
func (r *ref) erasePass(ctx context.Context, c *natsclient.Client, total *erased) (found bool, _ error) {
	for _, part := range []struct {
		state jsapi.JobState
		view  jsapi.JobView
		count *uint64
	}{
		{jsapi.JobSchedule, "", &total.Schedules},
		{"", "", &total.Jobs},
		{jsapi.JobDead, "ended", &total.DeadLetters},
		{"", "records", &total.Records},
	} {
		selection := jsapi.JobListRequest{Tenant: string(r.Tenant), State: part.state, View: part.view}
		seqs, err := c.Jobs.SearchAll(ctx, r.Queue, jsapi.JobSearchRequest{JobListRequest: selection})
		if err != nil {
			return false, err
		}
		slices.Reverse(seqs) // so that no job dies of the end of an earlier one
		for page := range slices.Chunk(seqs, jsapi.MaxJobListScan) {
			reply, err := c.Jobs.ChangeJobs(ctx, r.Queue, jsapi.JobBulkRequest{
				Action: "cancel", Erase: true, Tenant: selection.Tenant, State: part.state, View: part.view, Seqs: page,
			})
			if err != nil {
				return false, err
			}
			*part.count += reply.Changed
			found = true
		}
	}
	return found, nil
}

// awaitWorkers returns once no worker runs a job of the tenant. seqs are the jobs that ran when they were erased.
func awaitWorkers(ctx context.Context, progress io.Writer, seqs []uint64, countRunning func() (uint64, error)) error {
	deadline := time.Now().Add(maxWait)
	for announced := false; ; announced = true {
		running, err := countRunning()
		if err != nil || running == 0 {
			return err
		}
		if !time.Now().Before(deadline) {
			return fmt.Errorf("after a minute, workers still run %s among the jobs %v, so restart those workers",
				natsclient.Count(running, "handler"), seqs[:min(len(seqs), maxListed)])
		}
		if !announced {
			natsclient.Line(progress, "Waiting for the workers to stop %s.", natsclient.Count(running, "running job"))
		}
		if !transport.Sleep(ctx, runningPoll) {
			return context.Cause(ctx)
		}
	}
}
