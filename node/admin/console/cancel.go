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
}

func (a *api) previewCancel(ctx context.Context, q url.Values) (any, error) {
	t, err := targetOf(q)
	if err != nil {
		return nil, err
	}
	effects := cancelEffects{FailureTasks: []string{}}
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
		}
	}
	return effects, nil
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
