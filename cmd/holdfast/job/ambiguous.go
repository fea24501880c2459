package job

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// sequences matches a name that can be read as one sequence, or as a list of them.
var sequences = regexp.MustCompile(`^\d+(,\d+)*$`)

// namesake is a job whose ID can be read as a sequence.
type namesake struct {
	seq    uint64
	tenant string
}

// checkNotAnID rejects a name that is read as a sequence if it is also the ID of another job. bySeq is the job with that
// sequence, or nil.
func (q *queue) checkNotAnID(ctx context.Context, name string, bySeq *jsapi.JobInfo, tenant string) error {
	if bySeq == nil {
		bySeq = &jsapi.JobInfo{}
	}
	isOther := func(n namesake) bool {
		isRedriven := n.tenant == bySeq.Tenant && (bySeq.ID == name || bySeq.MsgID == name)
		same := n.seq == bySeq.Seq || isRedriven
		return !same && (tenant == "" || n.tenant == tenant)
	}
	found, complete, err := q.indexedNamesakes(ctx, name, tenant, bySeq.Tenant)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(found, isOther) {
		unindexed := func(job *jsapi.JobInfo) bool {
			idIsUnindexed := !complete && sequences.MatchString(job.ID)
			return sequences.MatchString(job.MsgID) || idIsUnindexed
		}
		if err := q.readNumericIDs(ctx, bySeq, unindexed); err != nil {
			return err
		}
		found = q.numericIDs[name]
	}
	if i := slices.IndexFunc(found, isOther); i >= 0 {
		return fmt.Errorf("%s is ambiguous: it names a sequence, and is also the ID of job %d; add --by-seq or --by-id",
			name, found[i].seq)
	}
	return nil
}

// indexedNamesakes returns the jobs that the server's indexes have for an ID, and whether no other job has it as its
// Holdfast-Id. A user who may not list jobs can still read the index within a tenant.
func (q *queue) indexedNamesakes(ctx context.Context, id, tenant, likely string) (found []namesake, complete bool, _ error) {
	var jobs []jsapi.JobInfo
	err := q.IfPermitted(ctx, func(ctx context.Context) (err error) {
		jobs, complete, err = q.Jobs.FindJobs(ctx, q.name, id, tenant)
		return err
	})
	for i := range jobs {
		found = append(found, namesake{jobs[i].Seq, jobs[i].Tenant})
	}
	if err != nil || complete || q.info.Config.History() == "" {
		return found, complete, err
	}
	for _, tenant := range slices.Compact([]string{tenant, likely}) {
		job, err := q.request(ctx, jsapi.VerbJobInfo, jsapi.JobRef{ID: id, Tenant: tenant})
		if err == nil {
			found = append(found, namesake{job.Seq, job.Tenant})
		} else if !jsapi.IsCode(err, jsapi.CodeNoMessageFound) {
			return nil, false, err
		}
	}
	return found, false, nil
}

// readNumericIDs fills q.numericIDs, once for all the names of a command. It takes scans, for the IDs that the server's
// indexes lack. They read only a sample unless example has an unindexed numeric ID, or they find one. A user who may not
// scan is left with the indexes.
func (q *queue) readNumericIDs(ctx context.Context, example *jsapi.JobInfo, unindexed func(*jsapi.JobInfo) bool) error {
	if q.numericIDs != nil {
		return nil
	}
	cut, needsScan := q.cutScans, unindexed(example)
	defer func() { q.sampling, q.cutScans = false, cut }()
	var found map[string][]namesake
	collect := func(job *jsapi.JobInfo) bool {
		needsScan = needsScan || unindexed(job)
		for _, id := range numericIDs(job) {
			found[id] = append(found[id], namesake{job.Seq, job.Tenant})
		}
		return true
	}
	scan := func(ctx context.Context) error {
		found, q.cutScans = make(map[string][]namesake), nil
		if err := q.scanStored(ctx, jsapi.JobListRequest{}, collect); err != nil {
			return err
		}
		current := func(job *jsapi.JobInfo) bool { return !q.predates(job) && collect(job) }
		if _, err := q.scanLetters(ctx, jobclient.Scan{}, current); err != nil {
			return err
		}
		_, err := q.scanHistory(ctx, jobclient.Scan{}, collect)
		return err
	}
	err := q.IfPermitted(ctx, func(ctx context.Context) error {
		q.sampling = !needsScan && (q.scanLimit < 0 || q.scanLimit > sampleJobs)
		if q.sampling {
			if err := scan(ctx); err != nil || !needsScan || len(q.cutScans) == 0 {
				return err
			}
			q.sampling = false
		}
		return scan(ctx)
	})
	if err == nil {
		q.numericIDs = found
	}
	return err
}

// numericIDs returns those IDs of a job that can be read as sequences.
func numericIDs(job *jsapi.JobInfo) []string {
	return slices.DeleteFunc([]string{job.ID, job.MsgID}, func(id string) bool { return !sequences.MatchString(id) })
}
