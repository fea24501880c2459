package job

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// selectJobs returns the sorted sequences of the jobs to change. For a search of a text, it completes the conditions of req.
//
// A job may have had an error long ago, and a text may be one job's error and another's argument. Without --in, the command
// therefore changes nothing unless all jobs have the text in their current error, or all in their arguments.
func (q *queue) selectJobs(
	ctx context.Context, search jsapi.JobSearchRequest, req *jsapi.JobBulkRequest,
) (seqs []uint64, _ error) {
	if search.Text == "" {
		return q.Jobs.SearchAll(ctx, q.name, search)
	}
	found, err := q.searchByPlace(ctx, search)
	if err != nil {
		return nil, err
	}
	req.Text = search.Text
	switch {
	case req.In != nil:
	case len(found) > 1 || found[jsapi.InEarlierError] != nil:
		return nil, shell.Usage(fmt.Errorf("%d jobs have the text in their current error, %d in an earlier error and %d in "+
			"their arguments; nothing was changed; choose with --in current_error, earlier_error or arguments",
			len(found[jsapi.InCurrentError]), len(found[jsapi.InEarlierError]), len(found[jsapi.InArguments])))
	case found[jsapi.InArguments] != nil:
		req.In = []jsapi.TextPlace{jsapi.InArguments}
	default:
		req.In = []jsapi.TextPlace{jsapi.InCurrentError}
	}
	for place, some := range found {
		if slices.Contains(req.In, place) {
			seqs = append(seqs, some...)
		}
	}
	slices.Sort(seqs)
	return seqs, nil
}

func (q *queue) searchByPlace(ctx context.Context, search jsapi.JobSearchRequest) (map[jsapi.TextPlace][]uint64, error) {
	found := make(map[jsapi.TextPlace][]uint64)
	search.Group = true
	for {
		page, err := q.Jobs.SearchJobs(ctx, q.name, search)
		if err != nil {
			return nil, err
		}
		for _, group := range page.Groups {
			found[group.In] = append(found[group.In], group.Seqs...)
		}
		if page.Next == 0 {
			return found, nil
		}
		search.From, search.To = page.Next, page.To
	}
}

// listSeqs names the first few of some jobs.
func listSeqs(seqs []uint64) string {
	const most = 20
	text := strings.Trim(fmt.Sprint(seqs[:min(len(seqs), most)]), "[]")
	if len(seqs) > most {
		text += " ..."
	}
	return text
}
