package plan

import "github.com/holdfast-mq/holdfast/ingress/plan/groupcommit"

// SetCommitPolicy lets policy decide when Flush proposes an envelope that is not full. Without a policy, Flush proposes it
// whenever fewer than Config.InFlight envelopes are in flight. Call it before the first operation is submitted.
func (p *Planner) SetCommitPolicy(policy *groupcommit.Policy) { p.commitPolicy = policy }

// ExpectLeaderAck notes that an operation in the open envelope replies once the leader has fsynced it. That envelope is then
// not held until earlier ones are committed.
func (p *Planner) ExpectLeaderAck() { p.open.leaderAcks = true }

// proposeReady proposes envelopes until the window is full, nothing is left, or the commit policy holds a partial one.
func (p *Planner) proposeReady() {
	for {
		p.holding = p.policyHolds() && !p.full()
		if p.holding || !p.sealAndPropose() {
			return
		}
	}
}

func (p *Planner) policyHolds() bool {
	if p.commitPolicy == nil {
		return false
	}
	pipeline := groupcommit.Pipeline{InFlight: len(p.inflight), Bytes: p.builder.Size(), LeaderAcks: p.open.leaderAcks}
	for _, e := range p.inflight {
		if !e.durable {
			pipeline.Unsynced++
		}
	}
	return p.commitPolicy.Hold(pipeline)
}
