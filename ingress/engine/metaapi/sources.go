package metaapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
	"github.com/holdfast-mq/holdfast/ingress/stream/source"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// lookup returns jsapi.StreamEnv.Lookup for an account. It does not wait: it uses what fetchOrigins has found, or else
// this node's replicas.
func (r *Rules) lookup(account string) func(name string) *jsapi.StreamConfig {
	return func(name string) *jsapi.StreamConfig {
		row, version := r.Dir.Row(account, name)
		if version == 0 || row.Phase != record.StreamLive {
			return nil
		}
		store := r.Read(row.Group)
		if cfg := r.origins.get(row.ID); cfg != nil || store == nil {
			return cfg
		}
		stored, err := store.Stream(row.ID)
		if err != nil {
			return nil
		}
		d, err := plan.ParseStreamDescription(stored.Description)
		if err != nil {
			return nil
		}
		return d.Config
	}
}

// currentLookup is Rules.lookup that waits for a replica which lacks a stream, because an origin is often created just
// before its mirror.
func (s *Service) currentLookup(ctx context.Context, account string) func(name string) *jsapi.StreamConfig {
	lookup := s.cfg.Rules.lookup(account)
	return func(name string) *jsapi.StreamConfig {
		cfg := lookup(name)
		if row, version := s.cfg.Dir.Row(account, name); cfg == nil && version != 0 && !s.placed() &&
			s.awaitReplicas(ctx, []record.StreamRow{row}) == nil {
			return lookup(name)
		}
		return cfg
	}
}

// checkOrigins rejects a mirror or sources that Holdfast cannot serve. A job queue elsewhere rejects the consumer instead.
func (r *Rules) checkOrigins(account string, cfg *jsapi.StreamConfig) *jsapi.Error {
	if len(cfg.Sources) > source.MaxSources {
		return jsapi.ErrInvalidConfig(fmt.Sprintf(
			"a stream can have at most %d sources; collect some of them in another stream", source.MaxSources))
	}
	origins := cfg.Sources
	if cfg.Mirror != nil {
		origins = []*jsapi.StreamSource{cfg.Mirror}
	}
	for _, o := range origins {
		var used []string
		if o.Consumer != nil {
			used = append(used, o.Consumer.DeliverSubject)
		}
		if x := o.External; x != nil {
			used = append(used, cmp.Or(x.DeliverPrefix, "$JS")+".S.inbox", x.APIPrefix+".CONSUMER.CREATE."+o.Name)
		}
		if err := r.CheckSubjects(used...); err != nil {
			return jsapi.ErrInvalidConfig(err.Error())
		}
		if o.External != nil {
			continue
		}
		if origin := r.lookup(account)(o.Name); origin != nil && origin.IsJobQueue() {
			return consumer.ErrCopyOfJobQueue(o.Name)
		}
	}
	return nil
}

// askLeadersFor bounds how long a list waits for the state of mirrors and sources.
const askLeadersFor = time.Second

// addSourceInfos adds the state of mirrors and sources, which only their leaders know, to the streams of a list.
func (s *Service) addSourceInfos(ctx context.Context, account string, infos []*jsapi.StreamInfo) {
	ctx, cancel := context.WithTimeout(ctx, askLeadersFor)
	defer cancel()
	var calls sync.WaitGroup
	for _, info := range infos {
		if !source.Configured(&info.Config) {
			continue
		}
		calls.Go(func() {
			var reply jsapi.StreamInfoResponse
			body, err := s.cfg.Request(ctx, account, "STREAM.INFO."+info.Config.Name, nil)
			if err == nil && json.Unmarshal(body, &reply) == nil && reply.StreamInfo != nil {
				info.Mirror, info.Sources = reply.Mirror, reply.Sources
			}
		})
	}
	calls.Wait()
}
