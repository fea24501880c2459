package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Run cancels the selected jobs and schedules, or removes dead letters.
func (k *cancelCmd) Run(p *natsclient.Process) error {
	purge := &purgeCmd{Name: k.Name, Filter: k.Filter, Dead: k.Dead, Force: k.Force}
	return run(p, &k.Client, func(ctx context.Context, c *client) error {
		stream, err := purge.target(ctx, c)
		if err != nil {
			return err
		}
		var n uint64
		switch {
		case k.Filter == nil:
			n, err = k.removeSequences(ctx, c, stream)
		case k.Dead:
			n, err = purge.remove(ctx, c, stream)
		default:
			n, err = k.cancelMatches(ctx, c)
		}
		switch {
		case n > 0:
			return errors.Join(err, c.printRemoved(stream, n))
		case err == nil:
			return fmt.Errorf("%s has no %s on %s", stream.Config.Name, noun(stream), orZero(k.Filter))
		}
		return err
	})
}

// confirm asks before the jobs seqs are cancelled. what describes them.
func (k *cancelCmd) confirm(ctx context.Context, c *client, what string, seqs []uint64) error {
	if k.Force {
		return nil
	}
	if k.Dead {
		return c.Confirm(ctx, "remove "+what)
	}
	effects, err := c.DescribeCancel(ctx, k.Name, jsapi.JobBulkRequest{Seqs: seqs, Children: k.Children})
	if err != nil {
		return err
	}
	return c.Confirm(ctx, "cancel "+what+effects)
}

// cancelMatches cancels the schedules first, so that they add no further jobs.
func (k *cancelCmd) cancelMatches(ctx context.Context, c *client) (uint64, error) {
	search := jsapi.JobSearchRequest{JobListRequest: jsapi.JobListRequest{Filter: *k.Filter}}
	jobs, err := c.Jobs.SearchAll(ctx, k.Name, search)
	if err != nil {
		return 0, err
	}
	search.State = jsapi.JobSchedule
	schedules, err := c.Jobs.SearchAll(ctx, k.Name, search)
	if err != nil || len(jobs)+len(schedules) == 0 {
		return 0, err
	}
	what := fmt.Sprintf("%s on %s of %s", count(uint64(len(jobs)), "job"), *k.Filter, k.Name)
	if len(schedules) > 0 {
		what = count(uint64(len(schedules)), "schedule") + " and " + what
	}
	if err := k.confirm(ctx, c, what, jobs); err != nil {
		return 0, err
	}
	n, err := k.cancel(ctx, c, jsapi.JobSchedule, schedules)
	if err == nil {
		var more uint64
		more, err = k.cancel(ctx, c, "", jobs)
		n += more
	}
	if err != nil {
		return n, fmt.Errorf("%w; more jobs may be cancelled, and repeating the command cancels the rest", err)
	}
	return n, nil
}

// cancel takes sorted sequences, and returns how many of them were still stored. It begins with the newest, so that no
// selected job is released by the end of an earlier one.
func (k *cancelCmd) cancel(ctx context.Context, c *client, state jsapi.JobState, seqs []uint64) (n uint64, _ error) {
	slices.Reverse(seqs)
	for page := range slices.Chunk(seqs, jsapi.MaxJobListScan) {
		reply, err := c.Jobs.ChangeJobs(ctx, k.Name,
			jsapi.JobBulkRequest{Action: "cancel", Seqs: page, State: state, Children: k.Children})
		if err != nil {
			return n, err
		}
		n += reply.Changed
	}
	return n, nil
}

func (k *cancelCmd) removeSequences(ctx context.Context, c *client, stream *jsapi.StreamInfo) (n uint64, _ error) {
	name := stream.Config.Name
	if err := k.confirm(ctx, c, numbered(noun(stream), k.Seq)+" of "+name, k.Seq); err != nil {
		return 0, err
	}
	var missing []uint64
	for _, seq := range slices.Backward(slices.Sorted(slices.Values(k.Seq))) {
		found, err := k.removeOne(ctx, c, name, seq)
		switch {
		case err != nil:
			return n, fmt.Errorf("stopped at %s %d: %w", noun(stream), seq, err)
		case found:
			n++
		default:
			missing = append(missing, seq)
		}
	}
	if len(missing) > 0 {
		slices.Reverse(missing)
		return n, fmt.Errorf("%s in %s", notFound(noun(stream), missing), name)
	}
	return n, nil
}

func (k *cancelCmd) removeOne(ctx context.Context, c *client, stream string, seq uint64) (found bool, _ error) {
	if k.Dead {
		_, err := natsclient.Request[jsapi.Response](ctx, c.Client, c.Subject(jsapi.VerbStreamMsgDelete, stream),
			jsapi.MsgDeleteRequest{Seq: seq, NoErase: true})
		if isMissingMessage(err) {
			return false, nil
		}
		return err == nil, err
	}
	n, err := k.cancel(ctx, c, "", []uint64{seq})
	if n == 0 && err == nil {
		n, err = k.cancel(ctx, c, jsapi.JobSchedule, []uint64{seq})
	}
	return n > 0, err
}

// isMissingMessage recognizes the replies to the deletion of a sequence that is gone or was never assigned.
func isMissingMessage(err error) bool {
	deleteFoundNothing := jsapi.IsCode(err, jsapi.CodeStreamMsgDeleteFailed) &&
		(strings.Contains(err.Error(), "no message found") || strings.Contains(err.Error(), "stream store EOF"))
	return jsapi.IsCode(err, jsapi.CodeSequenceNotFound) || deleteFoundNothing
}
