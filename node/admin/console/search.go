package console

import (
	"cmp"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/errortext"
)

// searchTime is how long a request looks for matches. The page then shows the progress, and continues the search.
const searchTime = time.Second

// search selects the jobs, records or dead letters of a queue. Empty fields match everything.
type search struct {
	target
	// from is where the page begins, or 0 for the first page.
	from uint64
	// letterSeq, if not 0, is the only dead letter to read.
	letterSeq uint64
	state     jsapi.JobState
	// job is a sequence, a Holdfast-Id or a Nats-Msg-Id.
	job, key, tenant, filter string
	labels                   jsapi.Labels
	// batch selects the members of a batch, and after its waiters, whether they are stored or have ended.
	batch, after string
	// group is the ID of a group of dead letters. errorText, in lower case, is a part of their error.
	group, errorText string
	// text is a part of the payload or of an error. The server compares it.
	text string
	// skipSchedules leaves the schedules out of a list of jobs.
	skipSchedules bool
	// within is the greatest age of a record or dead letter.
	within   time.Duration
	deadline time.Time
}

func searchOf(q url.Values) (*search, error) {
	t, targetErr := targetOf(q)
	from, fromErr := parseNumber(q, "from")
	letter, letterErr := parseNumber(q, "letter")
	within, withinErr := parseNumber(q, "within")
	filter, filterErr := filterOf(q)
	labels, labelsErr := labelsOf(q)
	if q.Get("job") != "" && q.Get("text") != "" {
		return nil, fail(http.StatusBadRequest, "search either by sequence or ID, or by text; clear one of the two")
	}
	return &search{
		target: t, from: from, state: jsapi.JobState(q.Get("state")), job: q.Get("job"), key: q.Get("key"),
		tenant: q.Get("tenant"), filter: filter, group: q.Get("group"), text: q.Get("text"),
		errorText: strings.ToLower(q.Get("error")), within: time.Duration(min(within, math.MaxUint32)) * time.Second,
		batch: q.Get("batch"), after: q.Get("after"), letterSeq: letter, deadline: time.Now().Add(searchTime),
		skipSchedules: q.Get("skip_schedules") != "", labels: labels,
	}, cmp.Or(targetErr, fromErr, letterErr, withinErr, filterErr, labelsErr)
}

func labelsOf(q url.Values) (jsapi.Labels, error) {
	if q.Get("label") == "" {
		return "", nil
	}
	labels, err := jobclient.ParseLabel(q.Get("label"))
	if err != nil {
		return "", fail(http.StatusBadRequest, "%v", err)
	}
	return labels, nil
}

func filterOf(q url.Values) (string, error) {
	filter := cmp.Or(q.Get("filter"), ">")
	if !jsapi.ValidSubject(filter) || len(filter) > fieldBytes {
		return "", fail(http.StatusBadRequest, "%.64q is not a subject filter; give one such as emails.*", filter)
	}
	return filter, nil
}

// conditions returns the request for the stored jobs, without the text. A label without a tenant selects the jobs of all
// tenants, which the page points out before it changes them.
func (s *search) conditions() jsapi.JobListRequest {
	request := jsapi.JobListRequest{ID: s.job, Key: s.key, Tenant: s.tenant, From: s.from, Batch: s.batch, After: s.after}
	request.State, request.View = stateOrView(s.state)
	request.Labels = s.labels
	if s.filter != ">" {
		request.Filter = s.filter
	}
	return jobclient.ForReading(request)
}

// stateOrView translates the states "retrying" and "failing", which the server has as views.
func stateOrView(state jsapi.JobState) (jsapi.JobState, jsapi.JobView) {
	if view := jsapi.JobView(state); view == jsapi.JobViewRetrying || view == jsapi.JobViewFailing {
		return "", view
	}
	return state, ""
}

func (s *search) expired() bool { return time.Now().After(s.deadline) }

func (s *search) matches(j *jsapi.JobInfo) bool {
	return (s.job == "" || s.job == j.ID || s.job == j.MsgID || s.job == strconv.FormatUint(j.Seq, 10)) &&
		(s.key == "" || s.key == j.Key) && (s.tenant == "" || s.tenant == j.Tenant) && j.Labels.Match(s.labels) &&
		(s.state == "" || s.state == j.State) && jsapi.SubjectMatches(s.filter, j.Subject)
}

func (s *search) matchesError(e *jsapi.JobError) bool {
	if strings.Contains(strings.ToLower(e.Text), s.errorText) {
		return true
	}
	listed, _ := errortext.Lines(e.Reason, e.Text)
	return strings.Contains(strings.ToLower(listed), s.errorText)
}
