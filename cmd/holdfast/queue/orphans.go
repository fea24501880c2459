package queue

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// An orphan is a dead-letter or history stream whose queue was deleted, or does not name it.

// owner returns the queue that a dead-letter or history stream names, or "" for another stream.
func owner(cfg *jsapi.StreamConfig) string { return cmp.Or(cfg.DeadLetterFor(), cfg.HistoryFor()) }

// orphans returns those among all streams of an account.
func orphans(streams []*jsapi.StreamInfo) []*jsapi.StreamInfo {
	named := make(map[string][]string)
	for _, s := range streams {
		if s.Config.IsJobQueue() {
			named[s.Config.Name] = []string{s.Config.JobQueue().DeadLetter, s.Config.History()}
		}
	}
	return slices.DeleteFunc(slices.Clone(streams), func(s *jsapi.StreamInfo) bool {
		return owner(&s.Config) == "" || slices.Contains(named[owner(&s.Config)], s.Config.Name)
	})
}

// queueOrOrphan returns a queue and its dead-letter stream, which may be nil. If name is an orphaned dead-letter
// stream, or the deleted queue of one, it returns only that stream.
func (c *client) queueOrOrphan(ctx context.Context, name string) (queue, letters *jsapi.StreamInfo, err error) {
	if err := natsclient.CheckQueueName(name); err != nil {
		return nil, nil, err
	}
	info, err := c.Stream(ctx, name)
	switch {
	case err != nil:
		return nil, nil, err
	case info != nil && info.Config.IsJobQueue():
		letters, err = c.Companion(ctx, &info.Config, jobclient.DeadLetters)
		return info, letters, err
	case info != nil && info.Config.DeadLetterFor() == "":
		return nil, nil, natsclient.CheckIsQueue(&info.Config)
	}
	streams, err := c.streams(ctx)
	if err != nil {
		return nil, nil, err
	}
	var names []string
	for _, s := range orphans(streams) {
		belongsToDeletedQueue := info == nil && s.Config.DeadLetterFor() == name
		if s.Config.Name == name || belongsToDeletedQueue {
			letters, names = s, append(names, s.Config.Name)
		}
	}
	switch {
	case len(names) == 1:
		return nil, letters, nil
	case len(names) > 1:
		return nil, nil, fmt.Errorf("queue %q was deleted, and left the dead-letter streams %s; name one of them",
			name, strings.Join(names, ", "))
	case info != nil:
		return nil, nil, natsclient.CheckIsQueue(&info.Config)
	}
	return nil, nil, natsclient.NoQueueError(name)
}

// lettersOf is queueOrOrphan for commands that need the dead-letter stream.
func (c *client) lettersOf(ctx context.Context, name string) (queue, letters *jsapi.StreamInfo, err error) {
	queue, letters, err = c.queueOrOrphan(ctx, name)
	if err == nil && letters == nil {
		err = fmt.Errorf("queue %q has no dead-letter stream: %s", name, unpaired(&queue.Config))
	}
	return queue, letters, err
}
