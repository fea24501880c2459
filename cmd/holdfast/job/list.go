package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The values of --state that are not the state of a job.
const (
	allStates = "all" // the stored and the ended jobs
	retrying  = string(jsapi.JobViewRetrying)
)

// listing is the result of ls.
type listing struct {
	Jobs []*jsapi.JobInfo `json:"jobs"`
	// More means that --limit left jobs out. Next is the value of --from that continues the stored ones.
	More bool   `json:"more"`
	Next uint64 `json:"next,omitempty"`
	// Partial means that --scan ended the search.
	Partial bool `json:"partial"`
}

// Validate is called by the parser.
func (c *lsCmd) Validate() error {
	switch _, known := countedField(c.CountBy, &jsapi.JobInfo{}); {
	case c.CountBy != "" && !known:
		return fmt.Errorf("--count-by: %.64q is unknown; give state, tenant, key, subject, worker, held_by, "+
			"version or error", c.CountBy)
	case c.Next && slices.ContainsFunc(c.State, func(s string) bool { return s != string(jsapi.JobReady) }):
		return errors.New("--next lists ready jobs; leave --state out")
	}
	return natsclient.CheckFilter(string(c.Filter))
}

// Run lists or counts the selected jobs.
func (c *lsCmd) Run(p *natsclient.Process) error {
	switch {
	case c.Next:
		c.State = []string{string(jsapi.JobReady)}
	case len(c.State) == 0 && c.Match.ID+c.Search != "":
		c.State = []string{allStates}
	}
	q := &queue{name: c.Queue, scanLimit: c.Scan, previews: c.showsOnlyPreviews()}
	return q.run(p, &c.Client, func(ctx context.Context) error {
		if slices.Contains(c.State, retrying) && q.info.Config.History() == "" {
			natsclient.Line(q.Stderr, "The errors of these jobs are not kept. %s", q.noHistory())
		}
		if c.Search != "" && q.info.Config.History() == "" {
			natsclient.Line(q.Stderr, "Only the errors of dead jobs are kept, and can be found. %s", q.noHistory())
		}
		if c.Search != "" {
			q.WaitForLeaders()
			q.Jobs = q.Jobs.Containing(string(c.Search))
		}
		if c.CountBy != "" {
			return c.count(ctx, q)
		}
		list, err := c.list(ctx, q)
		if err != nil {
			return err
		}
		list.Partial = len(q.cutScans) > 0
		return q.Print(list, func(w io.Writer) { list.describe(w, q) })
	})
}

func (c *lsCmd) list(ctx context.Context, q *queue) (*listing, error) {
	if c.Next && c.selectsOnlyByTenant() && c.Limit > 0 && c.Limit <= jsapi.MaxJobListLimit {
		page, err := q.Jobs.NextJobs(ctx, q.name, string(c.Match.Tenant), c.Limit)
		if err != nil || !page.Partial {
			list := &listing{Jobs: []*jsapi.JobInfo{}, More: page.Next != 0}
			for i := range page.Jobs {
				list.Jobs = append(list.Jobs, &page.Jobs[i])
			}
			return list, err
		}
	}
	return c.scan(ctx, q)
}

// showsOnlyPreviews reports whether the output needs nothing of a record that follows the start of its result.
func (c *lsCmd) showsOnlyPreviews() bool {
	if c.CountBy != "" {
		return c.CountBy != "version"
	}
	return !c.Client.JSON
}

// selectsOnlyByTenant reports whether there is no condition besides --state and --tenant.
func (c *lsCmd) selectsOnlyByTenant() bool {
	return c.Filter+c.Batch+c.After+c.Search == "" && c.From == 0 && c.Match == natsclient.Match{Tenant: c.Match.Tenant}
}

func (c *lsCmd) scan(ctx context.Context, q *queue) (*listing, error) {
	list := &listing{Jobs: []*jsapi.JobInfo{}}
	err := c.search(ctx, q, func() visitor {
		taken := 0
		return func(job *jsapi.JobInfo) bool {
			if taken == c.Limit && !c.Next {
				list.More = true
				if job.Ended.IsZero() || c.Batch+c.After != "" {
					list.Next = job.Seq
				}
				return false
			}
			job.Data = nil // as in JOB.LIST
			list.Jobs, taken = append(list.Jobs, job), taken+1
			return true
		}
	})
	if c.Next {
		sortByDelivery(list.Jobs)
		list.More = c.Limit > 0 && len(list.Jobs) > c.Limit
		if list.More {
			list.Jobs = list.Jobs[:c.Limit]
		}
	}
	return list, err
}

// wants reports whether --state names a state.
func (c *lsCmd) wants(state jsapi.JobState) bool {
	return slices.Contains(c.State, string(state)) || slices.Contains(c.State, allStates)
}

// wantsJob reports whether --state selects a job.
func (c *lsCmd) wantsJob(job *jsapi.JobInfo) bool {
	wantsRetry := job.Retrying() && slices.Contains(c.State, retrying)
	return c.wants(job.State) || wantsRetry
}

// search visits the selected jobs among the stored ones, the dead letters and the records, each with a new visitor.
func (c *lsCmd) search(ctx context.Context, q *queue, newVisitor func() visitor) error {
	now := q.now()
	scan := jobclient.Scan{Filter: string(c.Filter), Labels: jsapi.Labels(c.Match.Labels), Tenant: string(c.Match.Tenant)}
	if c.Batch+c.After != "" {
		return c.searchBatch(ctx, q, now, newVisitor())
	}
	selecting := func(wants func(*jsapi.JobInfo) bool) visitor {
		visit := newVisitor()
		return func(job *jsapi.JobInfo) bool {
			if !job.Ended.IsZero() && c.Match.TooOld(job.Ended, now) {
				return false // the remaining ones are older
			}
			return !wants(job) || !c.Match.Selects(job, now) || visit(job)
		}
	}
	if req, needed := c.storedRequest(); needed {
		wants := func(job *jsapi.JobInfo) bool { return len(c.State) == 0 || c.wantsJob(job) }
		if err := q.scanStored(ctx, req, selecting(wants)); err != nil {
			return err
		}
	}
	outcomes := slices.DeleteFunc([]jsapi.JobState{jsapi.JobDone, jsapi.JobCancelled},
		func(state jsapi.JobState) bool { return !c.wants(state) })
	if c.wants(jsapi.JobDead) {
		exists, err := q.scanLetters(ctx, scan, selecting(c.wantsJob))
		if err != nil {
			return err
		}
		if !exists { // otherwise a dead record repeats a letter, or its job was redriven
			outcomes = append(outcomes, jsapi.JobDead)
		}
	}
	if len(outcomes) == 0 {
		return nil
	}
	prefix := "*"
	if len(outcomes) == 1 {
		prefix = string(outcomes[0])
	}
	scan.Filter = prefix + "." + cmp.Or(scan.Filter, ">")
	exists, err := q.scanHistory(ctx, scan,
		selecting(func(job *jsapi.JobInfo) bool { return slices.Contains(outcomes, job.State) }))
	if err == nil && !exists {
		natsclient.Line(q.Stderr, "Jobs that have ended cannot be listed without a record. %s", q.noHistory())
	}
	return err
}

// storedRequest returns the request for the stored jobs, unless --state excludes all of them.
func (c *lsCmd) storedRequest() (req jsapi.JobListRequest, needed bool) {
	req = jsapi.JobListRequest{
		Filter: string(c.Filter), Tenant: string(c.Match.Tenant), Key: string(c.Match.Key), ID: string(c.Match.ID),
		Labels: jsapi.Labels(c.Match.Labels), From: c.From,
	}
	states := slices.DeleteFunc(slices.Clone(c.State), func(s string) bool {
		return s == string(jsapi.JobDone) || s == string(jsapi.JobCancelled)
	})
	switch {
	case len(states) != 1 || states[0] == allStates:
	case states[0] == retrying:
		req.View = jsapi.JobViewRetrying
	default:
		req.State = jsapi.JobState(states[0])
	}
	return req, len(states) > 0 || len(c.State) == 0
}

// sortByDelivery estimates the order of ready jobs: by priority, then the tenants in turn, then by the time they fell due.
// The server also prefers the tenants with fewer running jobs.
func sortByDelivery(jobs []*jsapi.JobInfo) {
	slices.SortStableFunc(jobs, func(a, b *jsapi.JobInfo) int {
		return cmp.Or(a.Due, a.Published).Compare(cmp.Or(b.Due, b.Published))
	})
	type lane struct {
		priority int
		tenant   string
	}
	lengths, turns := make(map[lane]int), make(map[*jsapi.JobInfo]int, len(jobs))
	for _, job := range jobs {
		l := lane{job.Priority, job.Tenant}
		lengths[l]++
		turns[job] = lengths[l]
	}
	slices.SortStableFunc(jobs, func(a, b *jsapi.JobInfo) int { return cmp.Or(b.Priority-a.Priority, turns[a]-turns[b]) })
}

func (l *listing) describe(w io.Writer, q *queue) {
	const cellLength = 40
	cell := func(s string) string { return shell.Dash(natsclient.Clip(s, cellLength)) }
	hasLabels := slices.ContainsFunc(l.Jobs, func(job *jsapi.JobInfo) bool { return job.Labels != "" })
	row := func(labels string, cells ...any) {
		if hasLabels {
			cells = slices.Insert(cells, len(cells)-1, any(labels))
		}
		natsclient.Line(w, strings.Repeat("%v\t", len(cells)-1)+"%v", cells...)
	}
	if len(l.Jobs) == 0 {
		natsclient.Line(w, "No jobs found.")
	} else {
		row("LABELS", "SEQ", "STATE", "SUBJECT", "ID", "TENANT", "KEY", "PRIORITY", "ATTEMPTS", "DETAILS")
	}
	now := q.now()
	for _, job := range l.Jobs {
		row(cell(natsclient.DescribeLabels(job.Labels)), job.Seq, string(job.State), cell(job.Subject),
			cell(cmp.Or(job.ID, job.MsgID)), cell(job.Tenant), cell(job.Key), job.Priority,
			attempts(job), summarize(job, now))
	}
	switch {
	case l.Next != 0:
		natsclient.Line(w, "\nThere are more; raise --limit, or continue with --from %d.", l.Next)
	case l.More:
		natsclient.Line(w, "\nThere are more; raise --limit.")
	}
	if l.Partial {
		natsclient.Line(w, "\n%s", q.cutNotice())
	}
}
