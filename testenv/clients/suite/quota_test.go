package suite

import (
	"encoding/json"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// The workflows need twice the quota, so half of them cannot save until the first ones have ended.
func TestWorkflowsFinishAtAFullQuota(t *testing.T) {
	t.Parallel()
	for _, l := range oneLibrary() {
		t.Run(l.name, func(t *testing.T) {
			const workflows = 40
			c := startCluster(t, 1, "--nats-config", "testdata/quota.conf")
			q := newQueueOn(t, c)
			p := q.start(l)
			jobs := make([]job, workflows)
			for i := range jobs {
				jobs[i] = p.enqueue("remote", nil, object{"max_attempts": 1})
			}
			drafts := playApprovalWorkflows(p)
			p.work(asWorkflow)
			p.awaitLog("max_file of 4194304 bytes is used up")

			p.tryEnqueue("remote", nil, nil).fails("rejected", "resource limits exceeded")
			check(t, match("queue info", q.holdfast("queue info"), `Quota +4\.\d+ MiB of 4(\.0)? MiB used \(max_file\)\nWarning +The quota`))
			for path, pattern := range map[string]string{
				"/metrics": `holdfast_quota_limit_bytes\{account="SHOP",setting="max_file"\} 4\.194304e\+06\n` +
					`(#.*\n)*holdfast_quota_used_bytes\{account="SHOP",setting="max_file"\} [45]\.\d+e\+06`,
				"/console/api/queue?account=SHOP&stream=" + q.name: `is used up.*"used":[45]\d{6},"limit":4194304`,
			} {
				page, err := c.Nodes[0].Get(bounded(t), path)
				check(t, err)
				check(t, match(path, string(page), pattern))
			}

			results := make([]call, workflows)
			for i, j := range jobs {
				results[i] = j.result()
				j.deliver("signal", "approval", true)
			}
			for _, result := range results {
				result.is(arrived(true))
			}
			equal(t, "calls of the first step", drafts.Load(), workflows)
		})
	}
}

// playApprovalWorkflows makes every run save 200 kB, await an approval, save another step, and return the approval. It
// counts the calls of the first step's function.
func playApprovalWorkflows(p *program) *atomic.Int64 {
	var drafts atomic.Int64
	var playing sync.WaitGroup
	ctx := p.t.Context()
	p.t.Cleanup(playing.Wait)
	// A command that suspends its run gets an error or no reply.
	do := func(r run, command string, fields object) (value json.RawMessage, ok bool) {
		select {
		case reply := <-r.send(command, fields).reply:
			return reply.OK, reply.Error == nil
		case <-ctx.Done():
			return nil, false
		}
	}
	play := func(r run) {
		draft, ok := do(r, "step", object{"name": "draft", "value": strings.Repeat("x", 200_000)})
		if !ok {
			return
		}
		if decode[struct{ Ran bool }](p.t, draft).Ran {
			drafts.Add(1)
		}
		approval, ok := do(r, "wait_for", forAnHour("approval"))
		if ok {
			_, ok = do(r, "step", object{"name": "publish", "value": true})
		}
		if ok {
			do(r, "return", object{"value": approval})
		}
	}
	// A queue at its quota delays new jobs, so only a job that has already started can be made to wait. Twenty drafts fit.
	// The next ten runs therefore occupy all slots before any of them saves.
	const fitting, slots = 20, 10
	playing.Go(func() {
		var held []run
		for count := 1; ; count++ {
			select {
			case started := <-p.runs:
				held = append(held, run{started, p})
				if count > fitting && count < fitting+slots {
					continue
				}
				for _, r := range held {
					playing.Go(func() { play(r) })
				}
				held = nil
			case <-ctx.Done():
				return
			}
		}
	})
	return &drafts
}
