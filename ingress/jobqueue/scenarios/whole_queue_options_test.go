package scenarios_test

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/jobs/failure"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// This file adds the versions and options of workflows to a queueTrial.

const newestVersion = 2

func (r *queueTrial) pullWithVersion(consumer string, body m, version int) {
	if version > 0 {
		versions := m{}
		for _, task := range trialTasks {
			versions[task] = version
		}
		body["holdfast_versions"] = versions
	}
	text, _ := json.Marshal(body)
	r.note("a pull from %s: %s", consumer, text)
	r.versions[r.Pull(consumer, string(text))] = version
}

func (r *queueTrial) checkVersion(job sent) {
	text, _ := jsapi.HeaderGet([]byte(job.Header), "Holdfast-Journal-Version")
	if version, _ := strconv.Atoi(string(text)); version > r.versions[job.To] {
		r.fail("a job of version %d has reached code of version %d", version, r.versions[job.To])
	}
}

// replyWithOptions acts as a workflow that uses the options. The recount notices if that ends its lease.
func (r *queueTrial) replyWithOptions() {
	if len(r.running) == 0 || r.metadata[jsapi.MetaHistory] == nil {
		r.pull()
		return
	}
	job := pick(r, r.running...)
	options := fmt.Sprintf(`,"version":%d%s`, pick(r, 0, 1, newestVersion), pick(r, "", cancelsChildren, cancelsChildren))
	save := appending(r.entries[job.Reply], options, "step")
	r.entries[job.Reply]++
	switch r.rng.IntN(8) {
	case 0, 1, 2, 3:
		r.batch++
		r.send(job.Reply, nil, save)
		for position := range 1 + r.rng.IntN(3) {
			r.send("s."+pick(r, trialTasks[:3]...), child(job, fmt.Sprint("b", r.batch), position), "x")
		}
		r.pull()
	case 4:
		r.request("JOB.SIGNAL.S", m{"seq": r.Seqs([]sent{job})[0], "topic": "t"})
		r.send(job.Reply, nil, save+pick(r, "+DONE {}", doneOrRestart, doneOrRestart))
		r.pull()
	case 5:
		r.send(job.Reply, []string{"X-Holdfast-Unreadable", "why", "X-Holdfast-Unstarted", "true"}, save+"+SNOOZE 15s")
	case 6:
		r.send(job.Reply, []string{"X-Holdfast-Error-Fields", "e30="}, save+"+TERM")
	default:
		r.send(job.Reply, nil, save+pick(r, "+RESULTS 0 "+r.batchName(), `+RESTART {"version":2}`, "+DONE {}"))
	}
}

// The kinds of the queue's rows that describe cascades.
const rowTask, rowCascade, rowBlocks, rowFailure = 52, 60, 61, 177

// checkCascades checks that each cascade counts its tasks and the leases of its descendants, and holds its failure job back.
func (r *recount) checkCascades(rows []row) {
	leased := r.leasedJobs()
	stated, found := map[uint64]uint64{}, map[uint64]uint64{}
	for _, row := range rows { // in the order of their kinds
		switch value := fields(row.value); row.key[0] {
		case rowTask:
			value.skip(3)
			if len(value) > 0 {
				found[value.number()]++
			}
		case rowCascade:
			stated[binary.BigEndian.Uint64(row.key[1:])] = value.number()
		case rowBlocks:
			seq := binary.BigEndian.Uint64(row.key[1:])
			r.expect(leased[seq], "a cascade waits for job %d, which has no lease", seq)
			found[binary.BigEndian.Uint64(row.key[9:])]++
		case rowFailure:
			var failed failure.Record
			seq, err := binary.BigEndian.Uint64(row.key[1:]), json.Unmarshal(row.value, &failed)
			r.expect(err == nil && (!leased[seq] || stated[failed.Seq] == 0), "the failure job %d runs before its cascade has ended", seq)
		}
	}
	r.expect(maps.Equal(stated, found), "the cascades count %v, but wait for %v", stated, found)
}
