package scenarios_test

import (
	"encoding/binary"
	"fmt"
	"maps"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/removal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// This file adds the jobs that are kept for a redrive to a queueTrial.

// killParent lets a workflow die whose children end with it. Some of them are running by then.
func (r *queueTrial) killParent() {
	if len(r.running) == 0 || r.metadata[jsapi.MetaHistory] == nil {
		r.pull()
		return
	}
	job := pick(r, r.running...)
	r.batch++
	batch := fmt.Sprint("b", r.batch)
	r.send(job.Reply, nil, appending(r.entries[job.Reply], cancelsChildren, mapEntry(batch, "waiting")))
	r.entries[job.Reply]++
	for position := range 1 + r.rng.IntN(3) {
		r.send("s."+pick(r, trialTasks[:3]...), child(job, batch, position, jsapi.HdrJobDelay, pick(r, "0s", "0s", "1m")), "x")
	}
	r.pull()
	r.observe()
	newest := r.running[len(r.running)-1]
	r.send(newest.Reply, r.withOutput(newest.Reply, nil), "+WPI")
	r.send(job.Reply, nil, "+TERM")
	if r.oneIn(2) {
		r.check()
		r.redrive()
	}
}

// checkNothingKept checks that the kept jobs of a drained queue leave with the dead letters.
func (r *queueTrial) checkNothingKept() {
	r.request("STREAM.PURGE.D", nil)
	r.request("STREAM.RELEASE.S", m{"all": true})
	r.expireRemovals()
	pass(5 * time.Second)
	if r.check(); r.last.kept > 0 {
		r.fail("%d jobs are kept without dead letters", r.last.kept)
	}
}

// The kinds of the queue's rows that describe kept jobs.
const rowKeptMessage, rowKeeping, rowKeptRoot, rowKeptMember, rowKeptJob = 1, 62, 184, 185, 186

// checkKept checks that each kept job has a message and a root, or else a lease, and that the tasks of each keeper are
// counted. It returns the jobs that have not been resumed.
func (r *recount) checkKept(rows []row) map[uint64]bool {
	const stopping, resumed = 1, 4
	leased := r.leasedJobs()
	messages, roots, members, kept := map[uint64]bool{}, map[uint64]bool{}, map[uint64]bool{}, map[uint64]bool{}
	stated, found := map[uint64]uint64{}, map[uint64]uint64{}
	for _, row := range rows { // in the order of their kinds
		numberAt := func(i int) uint64 { return binary.BigEndian.Uint64(row.key[1+8*i:]) }
		switch value := fields(row.value); row.key[0] {
		case rowKeptMessage:
			messages[numberAt(0)] = true
		case rowTask:
			value.skip(3)
			if len(value) > 0 {
				value.skip(1)
			}
			if len(value) > 0 {
				found[value.number()]++
			}
		case rowKeeping:
			stated[numberAt(0)] = value.number()
		case rowKeptRoot:
			seq := numberAt(0)
			roots[seq] = true
			r.expect(value.number() != 0 || r.jobs[seq] != nil || messages[seq], "the root %d has left unnoticed", seq)
		case rowKeptMember:
			members[numberAt(1)] = true
			r.expect(roots[numberAt(0)] || removal.IsRoot(numberAt(0)), "the kept job %d has no root", numberAt(1))
		case rowKeptJob:
			r.kept++
			value.skip(1)
			seq, flags := numberAt(0), value.number()
			if flags&resumed == 0 {
				kept[seq] = true
			}
			r.expect(r.jobs[seq] == nil && leased[seq] == (flags&stopping != 0), "the kept job %d has the flags %d", seq, flags)
		}
	}
	r.expect(maps.Equal(kept, messages) && maps.Equal(kept, members),
		"the jobs %v are kept, but %v have messages and %v roots", kept, messages, members)
	r.expect(maps.Equal(stated, found), "the keepers count %v tasks, but have %v", stated, found)
	return kept
}

func (r *recount) leasedJobs() map[uint64]bool {
	leased := map[uint64]bool{}
	for _, x := range r.indexes {
		for seq, j := range x.jobs {
			leased[seq] = leased[seq] || j.place == "lease"
		}
	}
	return leased
}
