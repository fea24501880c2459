package console

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxRemovals is how many of a queue's newest removals the page lists.
const maxRemovals = 100

// removal is a purge or a bulk cancel, with the causes of its omissions in words.
type removal struct {
	jsapi.JobRemoval
	Number  uint64     `json:"number,string"`
	Omitted []omission `json:"omitted,omitempty"`
}

type omission struct {
	Count uint64 `json:"count"`
	Why   string `json:"why"`
}

func newRemoval(r *jsapi.JobRemoval) *removal {
	if r == nil {
		return nil
	}
	shown := &removal{JobRemoval: *r, Number: r.Number}
	for _, cause := range slices.Sorted(maps.Keys(r.Omitted)) {
		shown.Omitted = append(shown.Omitted, omission{r.Omitted[cause], r.ExplainOmitted(cause)})
	}
	return shown
}

// removalList has the newest removals first. Older counts those that it leaves out.
type removalList struct {
	Removals []*removal `json:"removals"`
	Older    int        `json:"older"`
}

// listRemovals returns the removals of a queue, or only the one with a number.
func (a *api) listRemovals(ctx context.Context, q url.Values) (any, error) {
	t, targetErr := targetOf(q)
	number, numberErr := parseNumber(q, "number")
	if err := cmp.Or(targetErr, numberErr); err != nil {
		return nil, err
	}
	all, err := a.client(t.Account).Removals(ctx, t.Stream, number)
	all = slices.DeleteFunc(all, func(r jsapi.JobRemoval) bool { return number != 0 && r.Number != number })
	list := removalList{Removals: []*removal{}, Older: max(len(all)-maxRemovals, 0)}
	for i := len(all) - 1; i >= list.Older; i-- {
		list.Removals = append(list.Removals, newRemoval(&all[i]))
	}
	return list, err
}

// undoRemoval starts an undo. The page then polls the removal until the undo has finished.
func (a *api) undoRemoval(r *http.Request) (any, error) {
	var act struct {
		target
		Number uint64 `json:"number,string"`
	}
	if err := readAction(r, &act); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
	defer cancel()
	var reply jsapi.JobUndoResponse
	request := jsapi.JobUndoRequest{Removals: []uint64{act.Number}}
	err := a.client(act.Account).Call(ctx, jsapi.VerbJobUndo.String()+"."+act.Stream, request, &reply)
	a.logAction(r, "undo", act.target, err, zap.Uint64("removal", act.Number))
	var done outcome
	if len(reply.Removals) > 0 {
		done.Removal = newRemoval(&reply.Removals[0])
	}
	return done, err
}
