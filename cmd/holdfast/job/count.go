package job

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// counts is the result of ls --count-by.
type counts struct {
	// Groups are the --limit largest, largest first. Total includes the others.
	Groups []*group `json:"groups"`
	More   bool     `json:"more"`
	Total  int      `json:"total"`
	// Partial means that --scan ended the search.
	Partial bool `json:"partial"`
}

type group struct {
	Value  string                 `json:"value"`
	Jobs   int                    `json:"jobs"`
	States map[jsapi.JobState]int `json:"states"`
}

// countedField returns the field of a job that --count-by names.
func countedField(name string, job *jsapi.JobInfo) (value string, known bool) {
	switch name {
	case "state":
		return string(job.State), true
	case "tenant":
		return job.Tenant, true
	case "key":
		return job.Key, true
	case "subject":
		return job.Subject, true
	case "worker":
		return job.Worker, true
	case "held_by":
		return string(job.HeldBy), true
	case "version":
		return versionOf(job), true
	case "error":
		return errorText(natsclient.LastError(job)), true
	}
	return "", false
}

// versionOf returns the version of a job's saved steps. It is empty for a job without any, which takes that of its worker.
// A list does not show whether a dead letter has any, so one without a version counts as 0.
func versionOf(job *jsapi.JobInfo) string {
	if job.Journal == nil && !job.Sleeping && job.WaitingForSignal == "" && job.State != jsapi.JobDead {
		return ""
	}
	return strconv.Itoa(job.Version)
}

// countFromIndex returns the groups of --count-by state, or false if the server's counts do not apply.
func (c *lsCmd) countFromIndex(ctx context.Context, q *queue) (groups map[string]*group, ok bool, _ error) {
	others := *c
	if c.Match.Labels != "" { // the server takes a tenant only together with labels
		others.Match.Labels, others.Match.Tenant = "", ""
	}
	if c.CountBy != "state" || len(c.State) > 0 || others.Match.Tenant != "" || !others.selectsOnlyByTenant() {
		return nil, false, nil
	}
	states, ok, err := q.Jobs.CountJobs(ctx, q.name, jsapi.Labels(c.Match.Labels), string(c.Match.Tenant))
	groups = make(map[string]*group)
	for state, n := range states {
		groups[string(state)] = &group{Value: string(state), Jobs: int(n), States: map[jsapi.JobState]int{state: int(n)}}
	}
	return groups, ok, err
}

func (c *lsCmd) countByScan(ctx context.Context, q *queue) (map[string]*group, error) {
	groups := make(map[string]*group)
	add := func(job *jsapi.JobInfo) bool {
		value, _ := countedField(c.CountBy, job)
		g := groups[value]
		if g == nil {
			g = &group{Value: value, States: make(map[jsapi.JobState]int)}
			groups[value] = g
		}
		g.Jobs++
		g.States[job.State]++
		return true
	}
	return groups, c.search(ctx, q, func() visitor { return add })
}

func (c *lsCmd) count(ctx context.Context, q *queue) error {
	groups, ok, err := c.countFromIndex(ctx, q)
	if err == nil && !ok {
		groups, err = c.countByScan(ctx, q)
	}
	if err != nil {
		return err
	}
	result := &counts{Groups: []*group{}}
	for _, g := range groups {
		result.Groups, result.Total = append(result.Groups, g), result.Total+g.Jobs
	}
	slices.SortFunc(result.Groups, func(a, b *group) int { return cmp.Or(b.Jobs-a.Jobs, strings.Compare(a.Value, b.Value)) })
	result.More = c.Limit > 0 && len(groups) > c.Limit
	if result.More {
		result.Groups = result.Groups[:c.Limit]
	}
	result.Partial = len(q.cutScans) > 0
	return q.Print(result, func(w io.Writer) { result.describe(w, q, c.CountBy) })
}

func (r *counts) describe(w io.Writer, q *queue, field string) {
	const valueLength = 80
	natsclient.Line(w, "%s\tJOBS\tSTATES", strings.ToUpper(field))
	for _, g := range r.Groups {
		var states []string
		for _, state := range slices.Sorted(maps.Keys(g.States)) {
			states = append(states, fmt.Sprint(g.States[state], " ", state))
		}
		natsclient.Line(w, "%s\t%d\t%s", shell.Dash(natsclient.Clip(g.Value, valueLength)), g.Jobs,
			strings.Join(states, ", "))
	}
	natsclient.Line(w, "\n%s in all.", natsclient.Count(uint64(r.Total), "job"))
	if r.More {
		natsclient.Line(w, "Only the largest groups are shown; raise --limit.")
	}
	if r.Partial {
		natsclient.Line(w, "%s", q.cutNotice())
	}
}
