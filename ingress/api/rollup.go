package api

import "github.com/holdfast-mq/holdfast/ingress/jsapi"

// NewRollup returns the purge of a subject's messages below seq, for a publish that plans it with its own message. The purge
// calls done once, when it has finished or failed on this node. NewRollup returns nil if the stream has no free slot.
func NewRollup(env PurgeEnv, subject string, seq uint64, done func()) *Purge {
	slot := env.Slots.reserveAny()
	if slot == 0 {
		return nil
	}
	call := &Call{Req: jsapi.Request{Verb: jsapi.VerbStreamPurge}, Reply: func([]byte) { done() }}
	o := &Purge{op: op{call: call}, env: env, subject: subject, beforeSeq: seq, slot: slot, isRollup: true}
	o.setFilter()
	return o
}

// Cancel drops a rollup whose first step will not be applied.
func (o *Purge) Cancel() { o.env.Slots.releaseKind(o.slot) }
