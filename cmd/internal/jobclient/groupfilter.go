package jobclient

import (
	"context"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A GroupFilter selects the dead letters of an ErrorGroup.
//
// It also takes the IDs of release 0.4.0, which compared stacks and took an HTTP status for a value. Such an ID can be that
// of a smaller group today: "code 17" keeps the ID that it shared with "code 404". If a letter has the ID today, the filter
// selects only today's group, so that it never selects more than a list has counted.
type GroupFilter struct {
	id       string
	isListed func() (bool, error)

	resolved, listed bool
	err              error
}

// GroupFilter returns the filter for an ID, or for all groups if that is empty. letters is where it looks for today's group,
// which it does only after it has met a letter that had the ID in release 0.4.0.
func (c Client) GroupFilter(ctx context.Context, id string, letters Scan) *GroupFilter {
	return &GroupFilter{id: id, isListed: func() (found bool, err error) {
		err = c.ScanStream(ctx, letters, func(m *jsapi.StoredMsg) bool {
			failure := DecodeDeadLetter(nil, m).Errors[0]
			found = ErrorGroupID(failure.Reason, failure.Text) == id
			return !found
		})
		return found, err
	}}
}

// Selects reports whether a failure is in the group. Check Err after the last call.
func (f *GroupFilter) Selects(reason, text string) bool {
	switch {
	case f.id == "", f.id == ErrorGroupID(reason, text):
		return true
	case f.resolved && f.listed, f.id != formerGroupID(reason, text):
		return false
	case !f.resolved:
		f.resolved = true
		f.listed, f.err = f.isListed()
	}
	return !f.listed && f.err == nil
}

// Err returns the error of the search for today's group, after which Selects may have missed letters.
func (f *GroupFilter) Err() error { return f.err }

// formerGroupID returns the ID that a failure's group had in release 0.4.0.
func formerGroupID(reason, text string) string {
	return groupID(reason, splitValues(text, func(string, int, int) bool { return false }))
}
