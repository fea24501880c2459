package engine

import (
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/engine/metaapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	streamElected   = "$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED."
	consumerElected = "$JS.EVENT.ADVISORY.CONSUMER.LEADER_ELECTED."
	// electedBurst is how many advisories are sent between two flushes, so that they leave the link's buffer to replies.
	electedBurst = 256
)

// electedAdvisory reports the new leader of a stream or consumer.
type electedAdvisory struct {
	jsapi.Event

	Stream   string           `json:"stream"`
	Consumer string           `json:"consumer,omitempty"`
	Leader   string           `json:"leader"`
	Replicas []jsapi.PeerInfo `json:"replicas"`
	Domain   string           `json:"domain,omitempty"`
}

// adviseElected reports the leader of a stream, or of its consumer if one is named.
func adviseElected(a *accounts.Account, group *jsapi.ClusterInfo, stream, consumer string) {
	subject, kind := streamElected+stream, "stream"
	if consumer != "" {
		subject, kind = consumerElected+stream+"."+consumer, "consumer"
	}
	a.Advise(subject, &electedAdvisory{
		Event:  leader.Event("io.nats.jetstream.advisory.v1." + kind + "_leader_elected"),
		Stream: stream, Consumer: consumer, Leader: group.Leader, Replicas: group.Replicas,
	})
}

// adviseNewTerm reports the new leader of every stream and consumer of a replicated group. It reads nothing for an account
// without a subscriber to those advisories.
func (e *Engine) adviseNewTerm() {
	select {
	case <-e.serving:
	case <-e.ctx.Done():
	}
	// A stream of this group may store the advisories, and the link learns of its subscription a moment later.
	if !scope.Sleep(e.ctx, claimWait) {
		return
	}
	group := metaapi.Clustered(e.mgr.Rules.Cluster(e.group))
	if group == nil {
		return
	}
	for _, a := range e.mgr.Accounts.All() {
		if err := e.adviseAccount(a, group); err != nil && e.ctx.Err() == nil {
			e.Log.Warn("cannot send all advisories about the new leader", zap.String("account", a.Name), zap.Error(err))
		}
	}
}

func (e *Engine) adviseAccount(a *accounts.Account, group *jsapi.ClusterInfo) error {
	link := a.Link
	if !a.JetStream {
		return nil
	}
	withConsumers := link.HasSubscriberUnder(consumerElected)
	if !withConsumers && !link.HasSubscriberUnder(streamElected) {
		return nil
	}
	sent := 0
	ours := func(r *record.StreamRow) bool { return r.Group == e.group && r.Phase == record.StreamLive }
	for _, row := range e.mgr.Dir.Rows(a.Name, ours) {
		names := []string{""} // the stream itself
		if withConsumers {
			err := e.Store.Consumers(row.ID, func(found record.StoredConsumer) bool {
				d, err := plan.ParseConsumerDescription(found.Description)
				if err == nil { // loading the stream reports an error
					names = append(names, d.Config.Name)
				}
				return true
			})
			if err != nil {
				return err
			}
		}
		for _, name := range names {
			adviseElected(a, group, row.Name, name)
			sent++
			if sent%electedBurst != 0 {
				continue
			}
			if err := link.Flush(e.ctx); err != nil {
				return err
			}
		}
	}
	return nil
}
