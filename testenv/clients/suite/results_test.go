package suite

import "testing"

func TestManyWaitsGetTheirOwnOutcomes(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, awaitManyJobs)
}

// awaitManyJobs waits for jobs with each kind of outcome, beside more slow jobs than have a request of their own.
func awaitManyJobs(t *testing.T, l language) {
	q := newQueue(t)
	p := q.worker(l)
	later := object{"delay_ms": hourMS}
	var slow []call
	for _, seq := range p.enqueueMany("echo", 40, object{"value": 0}, later) {
		slow = append(slow, p.send("result", object{"seq": seq}))
	}
	named := p.enqueue("echo", "named", object{"id": "order-1", "delay_ms": hourMS})
	byID, bySeq := p.send("result", object{"job_id": "order-1"}), named.result()
	p.enqueue("echo", "quick", nil).result().is("quick")
	named.send("run_now").ok()
	byID.is("named")
	bySeq.is("named")
	named.result().is("named")

	cancelled := p.enqueue("echo", nil, later)
	result := cancelled.result()
	cancelled.send("cancel").ok()
	result.fails("cancelled")

	dead := p.enqueue("remote", nil, nil)
	result = dead.result()
	p.attempt(1).send("permanent", object{"text": "no such user"}).ok()
	result.fails("dead", "no such user")
	q.redrive(1)
	result = dead.result()
	p.attempt(1).finish("redriven")
	result.is("redriven")

	p.send("result", object{"seq": 999}).fails("unknown_job", "999")
	q.request("$JS.API.STREAM.PURGE."+q.name, "")
	for _, result := range slow {
		result.fails("unknown_job")
	}
}
