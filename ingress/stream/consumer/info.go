package consumer

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// info builds ConsumerInfo.
func (c *consumer) info(e *Scheduler) *jsapi.ConsumerInfo {
	if s := c.set.Plan(); s != nil {
		c.set.NotifyStored(s) // Op.Done runs before the consumers are notified of the new messages of its envelope
	}
	c.syncMachine(e)
	in := c.machine.Info(e.Term.Now())
	if c.machine.Counting() { // it was deleted before its count ended
		in.NumPending = 0
	}
	out := &jsapi.ConsumerInfo{
		Stream: c.set.Row.Name, Name: c.cfg.Name, Created: c.created,
		Config:        c.publicConfig().WithDynamicMetadata(e.cfg.Version, api.Level),
		Delivered:     Sequence(in.State.DeliveredConsumer, in.State.DeliveredStream, in.State.DeliveredTime),
		AckFloor:      Sequence(in.State.AckFloorConsumer, in.State.AckFloorStream, in.State.AckTime),
		NumAckPending: in.NumAckPending, NumRedelivered: in.NumRedelivered, NumWaiting: in.NumWaiting,
		NumPending: in.NumPending, Paused: in.Paused, PauseRemaining: in.PauseRemaining,
		PushBound: c.subscribed(), Cluster: c.cluster(), TimeStamp: e.Wall(), PriorityGroups: c.groupStates(),
	}
	if c.jobs != nil {
		c.jobs.Describe(out)
	}
	return out
}

// publicConfig returns the applied configuration as the client gave it, without a generated name.
func (c *consumer) publicConfig() *jsapi.ConsumerConfig {
	if !c.nameless {
		return c.appliedCfg
	}
	cfg := *c.appliedCfg
	cfg.Name = ""
	return &cfg
}

// Sequence returns a position of a consumer's info. at is 0 if nothing has happened.
func Sequence(consumer, stream uint64, at int64) jsapi.SequenceInfo {
	out := jsapi.SequenceInfo{Consumer: consumer, Stream: stream}
	if at != 0 {
		t := time.Unix(0, at).UTC()
		out.Last = &t
	}
	return out
}

// lookupConsumer returns the consumer that a call names, or answers 10014.
func (st *Set) lookupConsumer(ac *api.Call) *consumer {
	c := st.consumers[ac.Req.Consumer]
	if c == nil || c.appliedCfg == nil {
		ac.Error(jsapi.NewError(jsapi.CodeConsumerNotFound))
		return nil
	}
	return c
}

func (e *Scheduler) consumerInfo(st *Set, ac *api.Call) {
	if bad := ac.Empty(); bad != nil {
		ac.Error(bad)
		return
	}
	if c := st.lookupConsumer(ac); c != nil {
		st.whenCounted(ac, []*consumer{c}, func() {
			ac.Answer(jsapi.ConsumerResponse{Response: jsapi.NewResponse(ac.Req.Verb), ConsumerInfo: c.info(e)})
		})
	}
}

// sorted returns the consumers that lists show, by name.
func (st *Set) sorted() []*consumer {
	if st.byName == nil {
		st.byName = slices.SortedFunc(maps.Values(st.consumers), func(a, b *consumer) int {
			return cmp.Compare(a.cfg.Name, b.cfg.Name)
		})
	}
	unlisted := func(c *consumer) bool { return c.appliedCfg == nil || c.appliedCfg.Direct }
	return slices.DeleteFunc(slices.Clone(st.byName), unlisted)
}

func (e *Scheduler) consumerNames(st *Set, ac *api.Call) {
	var req jsapi.PagedRequest
	if bad := jsapi.DecodeOptional(ac.Body, &req); bad != nil {
		ac.Error(bad)
		return
	}
	all := st.sorted()
	page, from, to := jsapi.Page(len(all), req.Offset, jsapi.NamesLimit)
	names := []string{}
	for _, c := range all[from:to] {
		names = append(names, c.cfg.Name)
	}
	ac.Answer(jsapi.ConsumerNamesResponse{Response: jsapi.NewResponse(ac.Req.Verb), Paged: page, Consumers: names})
}

func (e *Scheduler) consumerList(st *Set, ac *api.Call) {
	var req jsapi.PagedRequest
	if bad := jsapi.DecodeOptional(ac.Body, &req); bad != nil {
		ac.Error(bad)
		return
	}
	all := st.sorted()
	page, from, to := jsapi.Page(len(all), req.Offset, jsapi.ListLimit)
	st.whenCounted(ac, all[from:to], func() { e.replyList(ac, page, all[from:to]) })
}

func (e *Scheduler) replyList(ac *api.Call, page jsapi.Paged, consumers []*consumer) {
	infos := []*jsapi.ConsumerInfo{}
	for _, c := range consumers {
		info := c.info(e)
		info.Config = c.publicConfig() // lists show no dynamic metadata
		infos = append(infos, info)
	}
	ac.Answer(jsapi.ConsumerListResponse{Response: jsapi.NewResponse(ac.Req.Verb), Paged: page, Consumers: infos})
}
