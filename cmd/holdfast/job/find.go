package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxCandidates is how many jobs with the same ID an error lists.
const maxCandidates = 10

// errLeft marks a job that existed, and of which neither a record nor a dead letter was found.
var errLeft = errors.New("has left the queue")

func (f *lookupFlags) scanLimit() int { return cmp.Or(f.Scan, defaultScan) }

// find returns the job that a sequence or ID on the command line names.
func (q *queue) find(ctx context.Context, name string, flags *lookupFlags) (*jsapi.JobInfo, error) {
	q.cutScans = nil
	seq, err := strconv.ParseUint(name, 10, 64)
	switch {
	case name == "":
		return nil, errors.New("the job's name is empty; give its sequence or ID")
	case err != nil && flags.BySeq:
		return nil, fmt.Errorf("%.64q is not a sequence; if it is an ID, leave --by-seq out", name)
	case err != nil || flags.ByID:
		return q.findID(ctx, name, string(flags.Tenant))
	case seq == 0:
		return nil, errors.New("there is no job 0; sequences start at 1. If that is an ID, add --by-id")
	}
	job, err := q.findSeq(ctx, jsapi.JobInfoRequest{JobRef: jsapi.JobRef{Seq: seq}})
	if !flags.BySeq && (err == nil || errors.Is(err, errLeft)) {
		if err := q.checkNotAnID(ctx, name, job, string(flags.Tenant)); err != nil {
			return nil, err
		}
	}
	if latest := q.findResumed(ctx, seq, job, err); latest != nil {
		natsclient.Line(q.Stderr, "Job %d has continued as job %d.", seq, latest.Seq)
		job, err = latest, nil
	}
	if err == nil && flags.Tenant != "" && job.Tenant != string(flags.Tenant) {
		return nil, fmt.Errorf("job %d does not belong to the tenant %q", seq, flags.Tenant)
	}
	return job, err
}

// findResumed takes a result of findSeq, and returns the job that an undo or a redrive has made of it, or nil.
func (q *queue) findResumed(ctx context.Context, seq uint64, job *jsapi.JobInfo, err error) *jsapi.JobInfo {
	if errors.Is(err, errLeft) || (err == nil && job.State == jsapi.JobCancelled && !q.showsRecords) {
		return q.Jobs.FindRedriven(ctx, q.name, &jsapi.JobInfo{Seq: seq, State: jsapi.JobCancelled})
	}
	return nil
}

// findSeq asks the server for a job, and then searches the dead letters, which outlive the records.
func (q *queue) findSeq(ctx context.Context, req jsapi.JobInfoRequest) (*jsapi.JobInfo, error) {
	job, err := q.request(ctx, jsapi.VerbJobInfo, req)
	if !jsapi.IsCode(err, jsapi.CodeNoMessageFound) {
		return job, err
	}
	if missing, ok := errors.AsType[*jsapi.Error](err); ok && missing.Reason == "lost_in_restore" {
		_, backup, _ := strings.Cut(err.Error(), "restored from a backup")
		return nil, fmt.Errorf("job %d %w, which was restored from a backup%s; if it is still needed, publish it again",
			req.Seq, errLeft, backup)
	}
	info, err := q.Queue(ctx, q.name)
	if err != nil {
		return nil, err
	}
	if last := info.State.LastSeq; req.Seq > last {
		return nil, fmt.Errorf("job %d has never existed in %s, whose last sequence is %d; if that is an ID, add --by-id",
			req.Seq, q.name, last)
	}
	_, err = q.scanLetters(ctx, jobclient.Scan{}, func(dead *jsapi.JobInfo) bool {
		if q.predates(dead) {
			return false
		}
		if dead.Seq == req.Seq {
			job = dead
		}
		return job == nil
	})
	if job != nil || err != nil {
		return job, err
	}
	return nil, fmt.Errorf("job %d %w, and %s", req.Seq, errLeft, q.describeSearch())
}

// findID looks for an ID in the server's indexes, and then by scans.
func (q *queue) findID(ctx context.Context, id, tenant string) (*jsapi.JobInfo, error) {
	if q.info.Config.History() != "" {
		job, err := q.request(ctx, jsapi.VerbJobInfo, jsapi.JobRef{ID: id, Tenant: tenant})
		if !jsapi.IsCode(err, jsapi.CodeNoMessageFound) {
			return job, err
		}
	}
	found, complete, err := q.Jobs.FindJobs(ctx, q.name, id, tenant)
	mayHaveMore := !complete && !q.brief
	switch {
	case err != nil:
	case len(found) == 0 || mayHaveMore:
		q.sampling = q.brief && complete
		defer func() { q.sampling = false }()
		found, err = q.scanForID(ctx, id, tenant)
	case !q.exact:
		found = preferStored(found)
	}
	switch {
	case err != nil:
		return nil, err
	case len(found) == 0 && q.sampling && len(q.cutScans) > 0:
		return nil, fmt.Errorf("no job or record of %s has the ID %q as its Holdfast-Id. A Nats-Msg-Id is indexed only for "+
			"the queue's duplicate window of %v, and was not among %s; add --scan unlimited to search all",
			q.name, id, q.info.Config.Duplicates, strings.Join(q.cutScans, " or "))
	case len(found) == 0:
		return nil, fmt.Errorf("no stored job of %s has the ID %q, and %s", q.name, id, q.describeSearch())
	case len(found) > 1:
		return nil, ambiguousID(id, found)
	}
	return q.complete(ctx, &found[0])
}

// preferStored returns the stored jobs among some, or else the one that ended last.
func preferStored(jobs []jsapi.JobInfo) []jsapi.JobInfo {
	last := slices.MaxFunc(jobs, func(a, b jsapi.JobInfo) int { return a.Ended.Compare(b.Ended) })
	jobs = slices.DeleteFunc(jobs, func(job jsapi.JobInfo) bool { return !job.Ended.IsZero() })
	if len(jobs) > 0 {
		return jobs
	}
	return []jsapi.JobInfo{last}
}

// scanForID searches the stored jobs, the dead letters and the history, and stops at the first of them that has the ID.
func (q *queue) scanForID(ctx context.Context, id, tenant string) (found []jsapi.JobInfo, err error) {
	match := natsclient.Match{ID: natsclient.Value(id), Tenant: natsclient.Value(tenant)}
	collect := func(job *jsapi.JobInfo) bool {
		if match.Selects(job, time.Time{}) {
			found = append(found, *job)
		}
		return len(found) < maxCandidates
	}
	req := jsapi.JobListRequest{ID: id, Tenant: tenant}
	if q.sampling { // a sample counts the jobs that the server returns
		req = jsapi.JobListRequest{}
	}
	err = q.scanStored(ctx, req, collect)
	if err == nil && len(found) == 0 {
		_, err = q.scanLetters(ctx, jobclient.Scan{}, collect)
	}
	if err == nil && len(found) == 0 { // the newest record will do, since reading all of them is slow
		_, err = q.scanHistory(ctx, jobclient.Scan{}, func(job *jsapi.JobInfo) bool {
			return collect(job) && (q.exact || len(found) == 0)
		})
	}
	return found, err
}

// complete adds the fields that a listing or a dead letter lacks: the payload, or the earlier errors.
func (q *queue) complete(ctx context.Context, job *jsapi.JobInfo) (*jsapi.JobInfo, error) {
	if job.Ended.IsZero() {
		return q.findSeq(ctx, jsapi.JobInfoRequest{JobRef: jsapi.JobRef{Seq: job.Seq}})
	}
	record, err := q.request(ctx, jsapi.VerbJobInfo, jsapi.JobRef{Seq: job.Seq})
	isAnotherJob := err == nil && !record.Published.Equal(job.Published)
	if jsapi.IsCode(err, jsapi.CodeNoMessageFound) || isAnotherJob {
		return job, nil
	}
	return record, err
}

func ambiguousID(id string, jobs []jsapi.JobInfo) error {
	var candidates []string
	for i := range jobs[:min(len(jobs), maxCandidates)] {
		job := &jobs[i]
		candidates = append(candidates, fmt.Sprintf("%d (%s, tenant %s)", job.Seq, job.State, shell.Dash(job.Tenant)))
	}
	return fmt.Errorf("several jobs have the ID %q: %s; give a sequence, or --tenant", id, strings.Join(candidates, ", "))
}

// describeSearch explains why a job that is not stored was not found.
func (q *queue) describeSearch() string {
	text := "no dead letter or record of it was found."
	switch {
	case len(q.cutScans) > 0:
		return text + " " + q.cutNotice()
	case q.info.Config.History() == "":
		return text + " " + q.noHistory()
	}
	return text + ` "holdfast queue info" shows how long records are kept`
}
