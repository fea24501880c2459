package suite

import (
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// undoneRemovals returns the ways to remove jobs by mistake, and to undo that.
func undoneRemovals() []way {
	ways := []way{
		{name: "queue purge", use: func(o *operator, _ *member) answer {
			return o.undo(func() answer { return o.command("queue purge", "--force") })
		}},
		{name: "queue purge --filter", use: func(o *operator, m *member) answer {
			return o.undoPaused(func() answer { return o.command("queue purge", "--force", "--filter", m.Subject) })
		}},
		{name: "queue cancel --seq", use: func(o *operator, m *member) answer {
			return o.undoPaused(func() answer { return o.command("queue cancel", "--force", "--seq", m.Seq) })
		}},
		{name: "job cancel --all", use: func(o *operator, _ *member) answer {
			return o.undoPaused(func() answer { return o.command("job cancel", "--all", "--force") })
		}},
		{name: "a library's purge", use: func(o *operator, _ *member) answer {
			return o.undoPaused(func() answer { return o.manage("purge", object{"skip_failure_tasks": true}) })
		}},
		{name: "a library's cancel", use: func(o *operator, m *member) answer {
			return o.undoPaused(func() answer { return o.manage("cancel", object{"task": m.task}) })
		}},
	}
	for i := range ways {
		ways[i].applies = (*member).isLive
		ways[i].reach = func(target *member, all family) family {
			if !strings.Contains(target.answer.text, "Omitted") {
				return nil
			}
			return all.filter((*member).isCancelled)
		}
	}
	return ways
}

// undoPaused is undo while the queue is paused, so that no failure job and no parent starts in between.
func (o *operator) undoPaused(remove func() answer) answer {
	o.command("queue pause")
	defer o.command("queue resume")
	return o.undo(remove)
}

// undo makes a removal and undoes it. It requires that the undo accounts for every job.
func (o *operator) undo(remove func() answer) answer {
	earlier := o.newestRemoval().Number
	reply := remove()
	removal := o.newestRemoval()
	if removal.Number == earlier { // its jobs had just ended
		return reply
	}
	o.snapshot() // for the purged jobs, which have no records
	reply = o.command("queue undo", removal.Number)
	removal = o.newestRemoval()
	settled := removal.Resumed
	for why, count := range removal.Omitted {
		o.facts = append(o.facts, "outcome: an undo omits a job as "+string(why))
		settled += count
	}
	if reply.failed || settled != removal.Removed {
		o.violate("an undo loses jobs", "%+v", removal)
	}
	return reply
}

func (o *operator) newestRemoval() (newest jsapi.JobRemoval) {
	list := o.request("$JS.API.JOB.LIST."+o.name, `{"view":"removals"}`)
	for _, removal := range decode[jsapi.JobListResponse](o.t, list).Removals {
		newest = removal
	}
	return newest
}

// recall returns the info of a job. A purged job is known only until its undo, and keeps the info that it had until then.
func (t *tree) recall(seq uint64) *jsapi.JobInfo {
	info := t.ask("INFO", object{"seq": seq})
	if info.Purged && info.FailureOf == 0 {
		t.purged[seq] = info
	}
	if info.Seq != seq && t.purged[seq] != nil {
		return t.purged[seq]
	}
	if info.FailureSeq != 0 && info.State == jsapi.JobCancelled && t.ask("INFO", object{"seq": info.FailureSeq}).Seq == 0 {
		info.FailureSeq = 0 // an undo has withdrawn that job
	}
	return info
}
