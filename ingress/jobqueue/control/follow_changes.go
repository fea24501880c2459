package control

import "slices"

// outputChanges lists the changes of jobs' output that are in flight. With it, a follower waits only for the commit of its
// next line. In a busy queue, waiting for all planned changes would delay each page by another commit.
type outputChanges struct {
	byJob   map[uint64][]outputChange // oldest first
	applied uint64                    // the envelope up to which they are removed
}

type outputChange struct {
	envelope uint64
	previous uint64 // the job's last position before that envelope
}

// OutputChanged is called when a change of a job's output has been planned, with its last position before that. It wakes the
// job's followers, but not the requests that wait for its outcome.
func (q *Queue) OutputChanged(seq, previous uint64) {
	p := q.stream.Group.Planner
	q.outputChanges.removeApplied(p.AppliedEnvelope())
	q.outputChanges.add(seq, outputChange{envelope: p.OpenEnvelope(), previous: previous})
	q.wakeWaiters(watched{seq: seq, output: true})
}

func (c *outputChanges) add(seq uint64, change outputChange) {
	if c.byJob == nil {
		c.byJob = make(map[uint64][]outputChange)
	}
	if known := c.byJob[seq]; len(known) == 0 || known[len(known)-1].envelope != change.envelope {
		c.byJob[seq] = append(known, change)
	}
}

func (c *outputChanges) removeApplied(applied uint64) {
	if applied == c.applied {
		return
	}
	c.applied = applied
	for seq, changes := range c.byJob {
		if i := slices.IndexFunc(changes, func(change outputChange) bool { return change.envelope > applied }); i >= 0 {
			c.byJob[seq] = changes[i:]
		} else {
			delete(c.byJob, seq)
		}
	}
}

// firstPage returns the end of the earliest page that has a line after a position, and the envelope that it depends on. last
// is the job's planned last position.
func (c *outputChanges) firstPage(seq, after, last uint64) (upTo, dependsOn uint64) {
	for _, change := range c.byJob[seq] {
		if change.previous > after {
			return change.previous, dependsOn
		}
		dependsOn = change.envelope
	}
	return last, dependsOn
}
