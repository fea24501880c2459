package console

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// cancelEffects is what the cancel of some jobs would do to other jobs.
type cancelEffects struct {
	// Children counts the unfinished children that a cancel leaves running unless it asks for them. Bound counts those that
	// end with their parents in any case.
	Children     uint64   `json:"children"`
	Bound        uint64   `json:"bound"`
	FailureTasks []string `json:"failure_tasks"`
	// Parents are those of the jobs that have not ended. One that stays sees its child fail, which no undo takes back.
	Parents []string `json:"parents"`
	// Permanent is why no removal could be undone, or "".
	Permanent string `json:"permanent,omitempty"`
}

func (a *api) previewCancel(ctx context.Context, q url.Values) (any, error) {
	t, err := targetOf(q)
	if err != nil {
		return nil, err
	}
	effects := cancelEffects{FailureTasks: []string{}}
	parents := make(map[uint64]bool)
	seqs := strings.Split(q.Get("seqs"), ",")
	for _, text := range seqs {
		seq, err := strconv.ParseUint(text, 10, 64)
		if err != nil || len(seqs) > maxSelection {
			return nil, fail(http.StatusBadRequest, "seqs takes 1 to %d sequences, separated by commas", maxSelection)
		}
		info, err := a.findJob(ctx, t, jsapi.JobRef{Seq: seq})
		if err != nil {
			return nil, err
		}
		if info != nil {
			effects.addJob(info)
			parents[info.Parent] = true
		}
	}
	delete(parents, 0)
	effects.Parents, err = a.findUnfinished(ctx, t, parents)
	if err != nil {
		return nil, err
	}
	effects.Permanent, err = a.client(t.Account).WhyPermanent(ctx, t.Stream)
	return effects, err
}

// findUnfinished returns the current sequences of those jobs that are still in the queue.
func (a *api) findUnfinished(ctx context.Context, t target, seqs map[uint64]bool) ([]string, error) {
	unfinished := []string{}
	for seq := range seqs {
		info, err := a.findJob(ctx, t, jsapi.JobRef{Seq: seq, Follow: true})
		if err != nil {
			return nil, err
		}
		if info != nil && !info.State.Final() {
			unfinished = append(unfinished, strconv.FormatUint(info.Seq, 10))
		}
	}
	return unfinished, nil
}

func (e *cancelEffects) addJob(info *jsapi.JobInfo) {
	if info.CancelsChildren {
		e.Bound += info.UnfinishedChildren
	} else {
		e.Children += info.UnfinishedChildren
	}
	if info.FailureTask != "" && !slices.Contains(e.FailureTasks, info.FailureTask) {
		e.FailureTasks = append(e.FailureTasks, info.FailureTask)
	}
}
