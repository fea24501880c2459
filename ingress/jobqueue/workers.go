package jobqueue

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The limits of a reply to JOB.WORKERS. Listing a job reads it, and maxListedBytes bounds the sum of those reads.
const (
	maxListedWorkers = 1000
	maxJobsPerWorker = 20
	maxListedJobs    = 1000
	maxListedBytes   = 4 << 20
)

// answerWorkers serves JOB.WORKERS.
func (q *Queue) answerWorkers(ac *api.Call) {
	if bad := ac.Empty(); bad != nil {
		ac.Error(bad)
		return
	}
	list := workerList{queue: q, jobsLeft: maxListedJobs, bytesLeft: maxListedBytes}
	all := []jsapi.JobWorker{}
	for j := range q.allConsumers {
		if !j.handle.Gone() {
			all = append(all, list.workersOf(j)...)
		}
	}
	slices.SortFunc(all, func(a, b jsapi.JobWorker) int {
		return cmp.Or(cmp.Compare(a.Consumer, b.Consumer), cmp.Compare(a.Name, b.Name))
	})
	listed := min(len(all), maxListedWorkers)
	ac.Answer(jsapi.JobWorkersResponse{
		Response: jsapi.NewResponse(ac.Req.Verb), Workers: all[:listed], Omitted: len(all) - listed,
	})
}

// workerList collects the workers of a queue within the limits of one reply.
type workerList struct {
	queue               *Queue
	jobsLeft, bytesLeft int
}

// workersOf returns the workers of a consumer: those with a waiting pull, and those with a lease.
func (l *workerList) workersOf(j *jobConsumer) (all []jsapi.JobWorker) {
	byName, names := map[string]*jsapi.JobWorker{}, map[any]string{}
	find := func(worker any) *jsapi.JobWorker {
		name, known := names[worker]
		if !known {
			name = j.WorkerName(worker)
			names[worker] = name
		}
		if byName[name] == nil {
			byName[name] = &jsapi.JobWorker{Name: name, Consumer: j.handle.Config().Name}
		}
		return byName[name]
	}
	j.delivery.EachWaiting(func(reply string, left jsapi.NextRequest) {
		worker, reachable := l.queue.sender.FindReceiver(reply)
		if left.Worker != "" {
			worker = left.Worker
		}
		if reachable { // a pull outlasts the connection of its worker
			find(worker).Free += left.Batch
		}
	})
	for seq, attempt := range j.scheduler.Leases {
		w := find(attempt.Worker)
		w.Running++
		if len(w.Jobs) < maxJobsPerWorker && l.jobsLeft > 0 && l.bytesLeft > 0 {
			w.Jobs = append(w.Jobs, l.describeLease(seq, attempt))
		}
	}
	for _, w := range byName {
		all = append(all, *w)
	}
	return all
}

func (l *workerList) describeLease(seq uint64, attempt jobs.Attempt) jsapi.JobLease {
	lease := jsapi.JobLease{Seq: seq, Started: jobs.Timestamp(attempt.Start), Attempts: attempt.Number}
	l.jobsLeft--
	if m := l.queue.plannedMessage(seq); m != nil {
		lease.Task = l.queue.stats.table.Name(m.Subject)
		l.bytesLeft -= len(m.Header) + len(m.Payload)
	}
	return lease
}
