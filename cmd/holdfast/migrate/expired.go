package migrate

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// isExpired reports whether a message has outlived max_age or its TTL.
func isExpired(cfg *jsapi.StreamConfig, m *jsapi.StoredMsg, now time.Time) bool {
	var ttl time.Duration
	if cfg.AllowMsgTTL {
		value, _ := jsapi.HeaderGet(m.Header, jsapi.HdrTTL)
		ttl, _ = jsapi.ParseTTL(value) // an invalid one has no effect
	}
	age := now.Sub(m.Time)
	pastTTL := ttl > 0 && age >= ttl
	pastMaxAge := ttl != jsapi.TTLNever && cfg.MaxAge > 0 && age >= cfg.MaxAge
	return pastTTL || pastMaxAge
}

// surplusExpired reports whether every message that the target has and the source lacks is old enough to have expired.
// Acks, purges and deletes also remove messages. asked is when the source's info was requested.
func (r *run) surplusExpired(ctx context.Context, source, target *jsapi.StreamInfo, asked time.Time) (bool, error) {
	if source.Config.MaxAge == 0 && !source.Config.AllowMsgTTL {
		return false, nil
	}
	name, surplus := source.Config.Name, target.State.Msgs-source.State.Msgs
	nextKept, stop := iter.Pull2(readMessages(ctx, r.from.messageGetter(name, ">"), 0, &source.State))
	defer stop()
	kept, more := &jsapi.StoredMsg{}, true
	for m, err := range readMessages(ctx, r.to.messageGetter(name, ">"), 0, &target.State) {
		for err == nil && more && m.Sequence >= source.State.FirstSeq && kept.Sequence < m.Sequence {
			kept, err, more = nextKept()
		}
		if err != nil {
			return false, err
		}
		if more && kept.Sequence == m.Sequence {
			continue
		}
		now := cmp.Or(source.TimeStamp, asked).Add(time.Since(asked)) // by the source's clock
		// It may have been acknowledged before it expired, so a target with other settings must not deliver it.
		mayBeAcked := source.Config.Retention != jsapi.LimitsPolicy
		keptByTarget := mayBeAcked && !isExpired(&target.Config, m, now)
		if !isExpired(&source.Config, m, now) || keptByTarget {
			return false, nil
		}
		// Those above the first sequence do not count, because they may have expired since the source's info.
		if m.Sequence < source.State.FirstSeq {
			surplus--
			if surplus == 0 {
				break
			}
		}
	}
	return true, nil
}
