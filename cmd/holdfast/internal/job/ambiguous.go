package job

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// idSample is how many stored jobs, dead letters and records each are read to learn whether a queue has numeric IDs.
const idSample = 1024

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
		same := n.seq == bySeq.Seq || n.tenant == bySeq.Tenant && (bySeq.ID == name || bySeq.MsgID == name) // redriven
		return !same && (tenant == "" || n.tenant == tenant)
	}
	var found []namesake
	if q.info.Config.History() != "" {
		for _, tenant := range slices.Compact([]string{tenant, bySeq.Tenant}) {
			job, err := q.request(ctx, jsapi.VerbJobInfo, jsapi.JobRef{ID: name, Tenant: tenant})
			if err == nil {
				found = append(found, namesake{job.Seq, job.Tenant})
			} else if !jsapi.IsCode(err, jsapi.CodeNoMessageFound) {
				return err
			}
		}
	}
	if !slices.ContainsFunc(found, isOther) {
		if err := q.readNumericIDs(ctx, bySeq); err != nil {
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

// readNumericIDs fills q.numericIDs, once for all the names of a command. The server has no index of message IDs, nor one
// across tenants, so this takes scans. They stay short unless example has such an ID, or they find one. A
// user who may not scan is left with the server's index.
func (q *queue) readNumericIDs(ctx context.Context, example *jsapi.JobInfo) error {
	if q.numericIDs != nil {
		return nil
	}
	limit, cut := q.scanLimit, q.cutScans
	defer func() { q.scanLimit, q.cutScans = limit, cut }()
	var found map[string][]namesake
	collect := func(job *jsapi.JobInfo) bool {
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
		if _, err := q.scanLetters(ctx, "", current); err != nil {
			return err
		}
		_, err := q.scanHistory(ctx, "", collect)
		return err
	}
	err := q.IfPermitted(ctx, func(ctx context.Context) error {
		if len(numericIDs(example)) == 0 && (limit < 0 || limit > idSample) {
			q.scanLimit = idSample
			if err := scan(ctx); err != nil || len(found) == 0 || len(q.cutScans) == 0 {
				return err
			}
			q.scanLimit = limit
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
