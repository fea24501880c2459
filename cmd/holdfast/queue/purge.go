package queue

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// removed is the result of cancel and purge.
type removed struct {
	natsclient.Removed

	Stream string `json:"stream"`
	// Count includes Schedules.
	Count     uint64 `json:"removed"`
	Schedules uint64 `json:"schedules,omitempty"`
}

// Run removes the jobs, the dead letters or the records of a queue.
func (k *purgeCmd) Run(p *natsclient.Process) error {
	return run(p, &k.Client, func(ctx context.Context, c *client) error {
		stream, err := k.target(ctx, c)
		if err != nil {
			return err
		}
		result := &removed{Stream: stream.Config.Name}
		resets := k.Filter == nil && k.ByLabel.Labels == "" && k.Removal.Everything && k.Removal.Permanent
		if k.Dead || k.History || resets {
			result.Count, err = k.purgeStream(ctx, c, stream)
		} else {
			jobs := &jobRemoval{
				client: c, result: result, action: jsapi.BulkPurge, flags: k.Removal, children: true, force: k.Force,
			}
			err = jobs.removeMatches(ctx, k.search())
		}
		if err != nil {
			return err
		}
		subjects := stream.Config.Subjects
		if k.Filter != nil && !k.Dead && !k.History && result.Count == 0 &&
			!jsapi.SubjectListsOverlap(subjects, []string{*k.Filter}) {
			return fmt.Errorf("--filter takes a subject, and %s matches none of the subjects of %s, which are %s",
				*k.Filter, k.Name, strings.Join(subjects, ", "))
		}
		return c.printRemoved(stream, result)
	})
}

func (k *purgeCmd) target(ctx context.Context, c *client) (*jsapi.StreamInfo, error) {
	if k.Dead {
		_, letters, err := c.lettersOf(ctx, k.Name)
		return letters, err
	}
	queue, err := c.Queue(ctx, k.Name)
	if err != nil || !k.History {
		return queue, err
	}
	history, err := c.Companion(ctx, &queue.Config, jobclient.History)
	if err == nil && history == nil {
		err = fmt.Errorf("queue %q has no history", k.Name)
	}
	return history, err
}

// search returns the conditions of --filter and --label.
func (k *purgeCmd) search() jsapi.JobSearchRequest {
	return jsapi.JobSearchRequest{JobListRequest: jsapi.JobListRequest{
		Filter: orZero(k.Filter), Labels: jsapi.Labels(k.ByLabel.Labels), Tenant: string(k.ByLabel.Tenant),
		AllTenants: k.ByLabel.Scope.AllTenants,
	}}
}

// describeSearch returns the words that follow "3 jobs".
func describeSearch(search jsapi.JobSearchRequest) (text string) {
	if search.Filter != "" {
		text = " on " + search.Filter
	}
	if search.Labels != "" {
		text += " with " + natsclient.DescribeLabels(search.Labels)
	}
	return text
}

// purgeLettersByLabel removes the selected dead letters for good.
func (k *purgeCmd) purgeLettersByLabel(ctx context.Context, c *client) (removed uint64, _ error) {
	c.WaitForLeaders()
	search := k.search()
	search.View, search.State = "ended", jsapi.JobDead
	seqs, err := c.Jobs.SearchAll(ctx, k.Name, search)
	if err == nil && !k.Force && len(seqs) > 0 {
		err = c.Confirm(ctx, "remove "+count(uint64(len(seqs)), "dead letter")+describeSearch(search)+" of "+k.Name)
	}
	if err != nil {
		return 0, natsclient.ExplainTenantScope(err)
	}
	for page := range slices.Chunk(seqs, jsapi.MaxJobListScan) {
		req := jsapi.JobBulkRequest{Action: jsapi.BulkCancel, Seqs: page, View: search.View, State: search.State}
		reply, err := c.Jobs.ChangeJobs(ctx, k.Name, req)
		if err != nil {
			return removed, fmt.Errorf("stopped after at least %d of %d dead letters: %w", removed, len(seqs), err)
		}
		removed += reply.Changed
	}
	return removed, nil
}

// purgeStream removes messages of any kind for good.
func (k *purgeCmd) purgeStream(ctx context.Context, c *client, stream *jsapi.StreamInfo) (uint64, error) {
	if k.ByLabel.Labels != "" {
		return k.purgeLettersByLabel(ctx, c)
	}
	name, body := stream.Config.Name, jsapi.PurgeRequest{Subject: orZero(k.Filter)}
	if k.History && k.Filter != nil {
		body.Subject = "*." + body.Subject // a record's subject begins with its outcome
	}
	if !k.Force {
		action := fmt.Sprintf("remove everything in %s (%s)", name, contents(stream))
		if k.Filter != nil {
			action = fmt.Sprintf("remove everything on %s from %s", *k.Filter, name)
		}
		if err := c.Confirm(ctx, action); err != nil {
			return 0, err
		}
		body.Sequence = stream.State.LastSeq + 1 // messages that were published during the prompt stay
	}
	if !k.Force && !k.Dead && !k.History {
		// Only a purge without a bound also removes the batches and the earlier removals.
		now, err := c.Queue(ctx, name)
		if err != nil {
			return 0, err
		}
		if now.State.LastSeq != stream.State.LastSeq {
			return 0, fmt.Errorf(
				"%s got new jobs during the prompt, so nothing was removed; stop its producers, or add --force",
				name,
			)
		}
		body.Sequence = 0
	}
	reply, err := natsclient.Request[jsapi.PurgeResponse](ctx, c.Client, c.Subject(jsapi.VerbStreamPurge, name), body)
	if _, replied := errors.AsType[*jsapi.Error](err); err != nil && !replied {
		err = fmt.Errorf("%w; the removal may still take effect, so check the queue before you repeat it", err)
	}
	return reply.Purged, err
}

// A jobRemoval is a purge or a cancel of jobs.
type jobRemoval struct {
	client          *client
	result          *removed
	action          string
	flags           natsclient.RemovalFlags
	children, force bool
	secondPass      *jsapi.JobListRequest
}

// removeMatches removes the jobs that a search finds.
func (r *jobRemoval) removeMatches(ctx context.Context, search jsapi.JobSearchRequest) error {
	c, queue := r.client, r.result.Stream
	c.WaitForLeaders()
	if r.action == jsapi.BulkCancel {
		r.secondPass = natsclient.SecondPassOf(&search)
	}
	options := r.flags.Options(&search)
	jobs, err := c.Jobs.SearchAll(ctx, queue, search)
	var schedules []uint64
	if err == nil && r.flags.Everything {
		search.State = jsapi.JobSchedule
		schedules, err = c.Jobs.SearchAll(ctx, queue, search)
	}
	if err != nil {
		return natsclient.ExplainTenantScope(err)
	}
	what := jobsAndSchedules(uint64(len(jobs)), uint64(len(schedules))) + describeSearch(search)
	return r.remove(ctx, what, slices.Sorted(slices.Values(append(jobs, schedules...))), options)
}

// removeSequences removes the jobs and schedules with some sorted sequences, and reports those that are missing.
func (r *jobRemoval) removeSequences(ctx context.Context, seqs []uint64) error {
	c, queue := r.client, r.result.Stream
	c.WaitForLeaders()
	var missing []uint64
	for _, seq := range seqs {
		var found []uint64
		for _, state := range []jsapi.JobState{"", jsapi.JobSchedule} {
			search := jsapi.JobSearchRequest{JobListRequest: jsapi.JobListRequest{From: seq, State: state}, To: seq}
			page, err := c.Jobs.SearchAll(ctx, queue, search)
			if err != nil {
				return err
			}
			found = append(found, page...)
		}
		if len(found) == 0 {
			missing = append(missing, seq)
		}
	}
	if len(missing) < len(seqs) {
		if err := r.remove(ctx, numbered("job", seqs), seqs, r.flags.Options(nil)); err != nil {
			return err
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("%s in %s", notFound("job", missing), queue)
	}
	return nil
}

// remove asks, and then removes the sorted sequences. what describes them.
func (r *jobRemoval) remove(ctx context.Context, what string, seqs []uint64, options *jsapi.RemovalOptions) error {
	c, queue := r.client, r.result.Stream
	req := &jsapi.JobBulkRequest{
		Action:     r.action,
		Seqs:       seqs,
		Children:   r.children,
		Removal:    options,
		SecondPass: r.secondPass,
	}
	if !r.force && len(seqs) > 0 {
		effects, err := c.DescribeRemoval(ctx, queue, req)
		if err == nil {
			err = c.ConfirmBulk(ctx, r.action+" "+what+" of "+queue+effects, req)
		}
		if err != nil {
			return err
		}
	}
	reply, result, err := c.RemoveJobs(ctx, queue, req)
	r.result.Count, r.result.Removed = reply.Changed, result
	r.result.Schedules = orZero(reply.Removal).Schedules
	return err
}

func jobsAndSchedules(jobs, schedules uint64) string {
	switch {
	case schedules == 0:
		return count(jobs, "job")
	case jobs == 0:
		return count(schedules, "schedule")
	}
	return count(jobs, "job") + " and " + count(schedules, "schedule")
}

func (c *client) printRemoved(stream *jsapi.StreamInfo, r *removed) error {
	return c.Print(r, func(w io.Writer) {
		what := count(r.Count, noun(stream))
		if r.Schedules > 0 {
			what = jobsAndSchedules(r.Count-r.Schedules, r.Schedules)
		}
		line(w, "Removed %s from %s.", what, r.Stream)
		r.Describe(w, r.Count)
	})
}
