package queue

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Run cancels the selected jobs and schedules, or removes dead letters.
func (k *cancelCmd) Run(p *natsclient.Process) error {
	purge := &purgeCmd{Name: k.Name, Filter: k.Filter, ByLabel: k.ByLabel, Dead: k.Dead, Force: k.Force}
	return run(p, &k.Client, func(ctx context.Context, c *client) error {
		stream, err := purge.target(ctx, c)
		if err != nil {
			return err
		}
		result := &removed{Stream: stream.Config.Name}
		jobs := &jobRemoval{
			client: c, result: result, action: jsapi.BulkCancel, flags: k.Removal, children: k.Children, force: k.Force,
		}
		switch {
		case k.Dead && len(k.Seq) > 0:
			result.Count, err = k.removeLetters(ctx, c, stream)
		case k.Dead:
			result.Count, err = purge.purgeStream(ctx, c, stream)
		case len(k.Seq) > 0:
			err = jobs.removeSequences(ctx, k.Seq)
		default:
			err = jobs.removeMatches(ctx, purge.search())
		}
		switch {
		case result.Count+result.FailureJobs > 0:
			return errors.Join(err, c.printRemoved(stream, result))
		case err == nil:
			return fmt.Errorf("%s has no %s%s", stream.Config.Name, noun(stream), describeSearch(purge.search()))
		}
		return err
	})
}

// removeLetters removes the dead letters that --seq names.
func (k *cancelCmd) removeLetters(ctx context.Context, c *client, stream *jsapi.StreamInfo) (n uint64, _ error) {
	name := stream.Config.Name
	if !k.Force {
		if err := c.Confirm(ctx, "remove "+numbered(noun(stream), k.Seq)+" of "+name); err != nil {
			return 0, err
		}
	}
	var missing []uint64
	for _, seq := range k.Seq {
		_, err := natsclient.Request[jsapi.Response](ctx, c.Client, c.Subject(jsapi.VerbStreamMsgDelete, name),
			jsapi.MsgDeleteRequest{Seq: seq, NoErase: true})
		switch {
		case isMissingMessage(err):
			missing = append(missing, seq)
		case err != nil:
			return n, fmt.Errorf("stopped at %s %d: %w", noun(stream), seq, err)
		default:
			n++
		}
	}
	if len(missing) > 0 {
		return n, fmt.Errorf("%s in %s", notFound(noun(stream), missing), name)
	}
	return n, nil
}

// isMissingMessage recognizes the replies to the deletion of a sequence that is gone or was never assigned.
func isMissingMessage(err error) bool {
	deleteFoundNothing := jsapi.IsCode(err, jsapi.CodeStreamMsgDeleteFailed) &&
		(strings.Contains(err.Error(), "no message found") || strings.Contains(err.Error(), "stream store EOF"))
	return jsapi.IsCode(err, jsapi.CodeSequenceNotFound) || deleteFoundNothing
}
