package consumer

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
)

// RestoreCheck validates the consumers of an archive as CONSUMER.CREATE would. It needs no Set, and any one goroutine
// may use it.
type RestoreCheck struct {
	limits  *quota.Limits
	account string
	stream  *jsapi.StreamConfig
	names   map[string]bool
	counted []*jsapi.ConsumerConfig // all but those of mirrors and sources
}

// NewRestoreCheck returns the check for a stream without consumers.
func NewRestoreCheck(limits *quota.Limits, account string, stream *jsapi.StreamConfig) *RestoreCheck {
	return &RestoreCheck{limits: limits, account: account, stream: stream, names: make(map[string]bool)}
}

// Add validates a consumer against the stream and the earlier consumers, and returns the configuration to store.
func (r *RestoreCheck) Add(name string, archived *jsapi.ConsumerConfig) (*jsapi.ConsumerConfig, *jsapi.Error) {
	if !jsapi.ValidName(name) {
		return nil, jsapi.WithText(jsapi.CodeBadRequest, "invalid consumer name")
	}
	req := &jsapi.CreateConsumerRequest{Stream: r.stream.Name, Config: *archived, Action: jsapi.ActionCreate}
	as := jsapi.Request{Verb: jsapi.VerbConsumerCreate, Stream: r.stream.Name, Consumer: name}
	if bad := jsapi.CheckConsumerRequest(as, req); bad != nil {
		return nil, bad
	}
	cfg, bad := jsapi.CheckConsumerConfig(&req.Config, r.limits.ConsumerEnv(r.account, r.stream))
	switch limit := r.limits.MaxConsumers(r.account, r.stream); {
	case bad != nil:
	case r.names[name]:
		bad = jsapi.NewError(jsapi.CodeConsumerAlreadyExists)
	case cfg.Sourcing:
	case limit > 0 && len(r.counted) >= limit:
		bad = jsapi.NewError(jsapi.CodeMaximumConsumersLimit)
	case r.stream.Retention == jsapi.WorkQueuePolicy:
		bad = jsapi.CheckWorkQueue(cfg, slices.Values(r.counted), false)
	}
	if bad != nil {
		return nil, bad
	}
	r.names[name] = true
	if !cfg.Sourcing {
		r.counted = append(r.counted, cfg)
	}
	return cfg, nil
}
