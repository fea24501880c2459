package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// parallelLookups is how many indexes are asked at once, and lookupTimeout how long one queue may take to reply.
	parallelLookups = 8
	lookupTimeout   = 3 * time.Second
	// maxIDBytes is the length of the longest ID.
	maxIDBytes = 255
	// viewEnded, with the state dead, reads the dead letters.
	viewEnded jsapi.JobView = "ended"
)

// A search for an ID visits all job queues in each of these passes. Only the first is cheap.
const (
	passIndex = iota
	passLetters
	passStored
)

// idMatches is the result of a part of the search for an ID.
type idMatches struct {
	Matches []idMatch `json:"matches"`
	// Queues counts all job queues. Indexed is set once all their indexes have been asked.
	Queues  int  `json:"queues"`
	Indexed bool `json:"indexed"`
	// Next is the parameter from of the next part.
	Next string `json:"next,omitempty"`
	// Missed counts the streams that could not be searched, and Problem says why.
	Missed  int    `json:"missed"`
	Problem string `json:"problem,omitempty"`
}

type idMatch struct {
	target
	preview
}

// idStep is one request of the search. From is the position of a scan.
type idStep struct {
	target
	Pass int    `json:"pass"`
	From uint64 `json:"from"`
}

func compareSteps(a, b idStep) int {
	return cmp.Or(a.Pass-b.Pass, strings.Compare(a.Account, b.Account), strings.Compare(a.Stream, b.Stream))
}

// planSearch returns the steps of a whole search in their order, and the number of job queues. It leaves out what is empty.
func planSearch(streams []engine.StreamReport) (steps []idStep, queues int) {
	stored := make(map[target]uint64, len(streams))
	for i := range streams {
		stored[target{streams[i].Account, streams[i].Name}] = streams[i].State.Msgs
	}
	for i := range streams {
		s := &streams[i]
		if !s.Config.IsJobQueue() {
			continue
		}
		queues++
		records := stored[target{s.Account, jobclient.History.StreamOf(s.Config)}]
		letters := stored[target{s.Account, jobclient.DeadLetters.StreamOf(s.Config)}]
		counts := []uint64{passIndex: s.State.Msgs + records, passLetters: letters, passStored: s.State.Msgs}
		for pass, count := range counts {
			if count > 0 {
				steps = append(steps, idStep{target: target{s.Account, s.Name}, Pass: pass})
			}
		}
	}
	slices.SortFunc(steps, compareSteps)
	return steps, queues
}

// skipSteps returns the steps from the one that a Next has named. Queues may have come and gone since.
func skipSteps(steps []idStep, next string) ([]idStep, error) {
	var from idStep
	if err := json.Unmarshal([]byte(cmp.Or(next, "{}")), &from); err != nil {
		return nil, fail(http.StatusBadRequest, "from must be the next of an earlier response, not %.64q", next)
	}
	i, found := slices.BinarySearchFunc(steps, from, compareSteps)
	if found {
		steps[i] = from
	}
	return steps[i:], nil
}

// findID searches all job queues of all accounts for about searchTime. It scans only if no index has the ID, or on request.
func (a *api) findID(ctx context.Context, q url.Values) (any, error) {
	id := q.Get("id")
	if id == "" || len(id) > maxIDBytes {
		return nil, fail(http.StatusBadRequest, "give the ID of a job, which has 1 to %d bytes", maxIDBytes)
	}
	report := a.backend.Report(ctx, engine.ReportQuery{})
	steps, queues := planSearch(report.Streams)
	steps, err := skipSteps(steps, q.Get("from"))
	if err != nil {
		return nil, err
	}
	result := idMatches{Matches: []idMatch{}, Queues: queues}
	if err := report.Err(); err != nil && q.Get("from") == "" {
		result.Missed, result.Problem = countMissing(report), err.Error()
	}
	for deadline := time.Now().Add(searchTime); len(steps) > 0 && time.Now().Before(deadline); {
		steps = a.takeSteps(ctx, id, steps, &result)
		scansNext := len(steps) > 0 && steps[0].Pass != passIndex
		if len(result.Matches) >= pageMessages || (scansNext && len(result.Matches) > 0) {
			break
		}
	}
	result.Indexed = len(steps) == 0 || steps[0].Pass != passIndex
	if len(steps) > 0 {
		next, _ := json.Marshal(steps[0]) // it has only strings and numbers
		result.Next = string(next)
	}
	return result, nil
}

// takeSteps asks several indexes, or scans one page. It returns the steps that remain.
func (a *api) takeSteps(ctx context.Context, id string, steps []idStep, result *idMatches) []idStep {
	n := 1
	for n < min(parallelLookups, len(steps)) && steps[n].Pass == passIndex {
		n++
	}
	pages, errs := make([]jsapi.JobListResponse, n), make([]error, n)
	var requests sync.WaitGroup
	for i := range n {
		requests.Go(func() { pages[i], errs[i] = a.requestStep(ctx, id, steps[i]) })
	}
	requests.Wait()
	for i, step := range steps[:n] {
		if errs[i] != nil && !jsapi.IsCode(errs[i], jsapi.CodeStreamNotFound) {
			result.Missed++
			result.Problem = cmp.Or(result.Problem, fmt.Sprintf("queue %s: %v", step.Stream, errs[i]))
		}
		for j := range pages[i].Jobs {
			result.Matches = append(result.Matches, idMatch{step.target, *newListedJob(&pages[i].Jobs[j])})
		}
	}
	if pages[0].Next != 0 {
		steps[0].From = pages[0].Next
		return steps
	}
	return steps[n:]
}

func (a *api) requestStep(ctx context.Context, id string, step idStep) (jsapi.JobListResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	client, request := a.client(step.Account), jsapi.JobListRequest{ID: id, From: step.From}
	switch step.Pass {
	case passIndex:
		jobs, _, err := client.FindJobs(ctx, step.Stream, id, "")
		return jsapi.JobListResponse{Jobs: jobs}, err
	case passLetters:
		request.View, request.State = viewEnded, jsapi.JobDead
	}
	return client.ListJobs(ctx, step.Stream, request)
}
