package consumer

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

// DecodeUnpin reads a CONSUMER.UNPIN call and returns its group.
func DecodeUnpin(ac *api.Call) (string, *jsapi.Error) {
	var req jsapi.UnpinRequest
	switch err := json.Unmarshal(ac.Body, &req); {
	case err != nil:
		return "", jsapi.NewError(jsapi.CodeInvalidJSON, err)
	case req.Group == "":
		return "", jsapi.NewError(jsapi.CodeInvalidJSON, "consumer group not specified")
	case !jsapi.ValidGroupName(req.Group):
		return "", jsapi.NewError(jsapi.CodeConsumerInvalidGroupName)
	}
	return req.Group, nil
}

// unpin is CONSUMER.UNPIN. A pin lives in the leader's memory, so nothing is written.
func (st *Set) unpin(ac *api.Call) {
	group, bad := DecodeUnpin(ac)
	if bad != nil {
		ac.Error(bad)
		return
	}
	c := st.lookupConsumer(ac)
	if c == nil {
		return
	}
	if !slices.Contains(c.appliedCfg.PriorityGroups, group) {
		ac.Error(jsapi.NewError(jsapi.CodeConsumerInvalidPriorityGroup))
		return
	}
	c.machine.Unpin()
	c.afterCall(st.scheduler, nil)
	c.adviseUnpinned(group, jsapi.UnpinAdmin)
	ac.Answer(jsapi.NewResponse(ac.Req.Verb))
}

// groupStates is priority_groups of ConsumerInfo. As in JetStream, all groups share one pin, shown under the first.
func (c *consumer) groupStates() []jsapi.PriorityGroupState {
	if len(c.appliedCfg.PriorityGroups) == 0 {
		return nil
	}
	state := jsapi.PriorityGroupState{Group: c.appliedCfg.PriorityGroups[0]}
	if pin := c.machine.Pin(); pin != nil {
		state.PinnedClientID, state.PinnedTS = pin.ID, time.Unix(0, pin.Since).UTC()
	}
	return []jsapi.PriorityGroupState{state}
}

// withPin returns a header block with the pin's id in place of any that the publisher has sent.
func withPin(header []byte, pin *deliver.Pin) []byte {
	block := jsapi.BeginHeader(nil, jsapi.HeaderRemove(header, jsapi.HdrPinID))
	return jsapi.EndHeader(jsapi.AppendHeader(block, jsapi.HdrPinID, pin.ID))
}

func (c *consumer) advisePinned(pin *deliver.Pin) {
	row := &c.set.Row
	c.set.out.Advise(jsapi.SubjectPinned+row.Name+"."+c.cfg.Name, &jsapi.PinnedAdvisory{
		Event: leader.Event(jsapi.AdvisoryPinned), Account: row.Account, Stream: row.Name, Consumer: c.cfg.Name,
		Domain: c.set.Target.Domain, Group: pin.Group, PinnedID: pin.ID,
	})
}

func (c *consumer) adviseUnpinned(group, reason string) {
	row := &c.set.Row
	c.set.out.Advise(jsapi.SubjectUnpinned+row.Name+"."+c.cfg.Name, &jsapi.UnpinnedAdvisory{
		Event: leader.Event(jsapi.AdvisoryUnpinned), Account: row.Account, Stream: row.Name, Consumer: c.cfg.Name,
		Domain: c.set.Target.Domain, Group: group, Reason: reason,
	})
}
