package migrate

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// verify compares a copy with the source as it is now. It returns what differs, with the remedy, or "".
func (r *run) verify(ctx context.Context, s *stream) (string, error) {
	source, err := r.from.streamInfo(ctx, s.name)
	if err != nil {
		return "", err
	}
	target, err := r.to.streamInfo(ctx, s.name)
	if err != nil {
		return "", err
	}
	now, has, cfg := &source.info.State, &target.info.State, &source.info.Config
	switch {
	case sourceOf(&source.info) != s.source:
		return "it was deleted and created again on the source; run again with --restart", nil
	case now.LastSeq != s.state.LastSeq:
		return fmt.Sprintf("the source is still being published to: its last sequence went from %d to %d; "+
			"stop its publishers and run again", s.state.LastSeq, now.LastSeq), nil
	case has.LastSeq != now.LastSeq:
		return fmt.Sprintf("the last sequence is %d on the source and %d on the target; delete it there and run again",
			now.LastSeq, has.LastSeq), nil
	case has.Msgs < now.Msgs, has.Msgs > now.Msgs && cfg.MaxAge == 0 && !cfg.AllowMsgTTL:
		return fmt.Sprintf("the source has %d messages and the target %d; "+
			"stop the clients of the source and run again with --restart", now.Msgs, has.Msgs), nil
	case has.Msgs > now.Msgs:
		r.say("%s: %d copied messages have since left the source, as its max_age or TTLs allow; "+
			"expired ones will leave the target too", s.name, has.Msgs-now.Msgs)
	}
	return r.verifyConsumers(ctx, s)
}

// verifyConsumers looks for deliveries since the inspection. Otherwise it takes the newer positions.
func (r *run) verifyConsumers(ctx context.Context, s *stream) (string, error) {
	all, err := r.from.consumers(ctx, s.name)
	if err != nil {
		return "", err
	}
	before := make(map[string]uint64)
	for _, c := range s.consumers {
		before[c.Name] = c.Delivered.Consumer
	}
	all = slices.DeleteFunc(all, func(d *described[jsapi.ConsumerInfo]) bool {
		return d.info.Config == nil || !lasting(d.info.Config)
	})
	var now []*jsapi.ConsumerInfo
	for _, d := range all {
		if delivered, ok := before[d.info.Name]; !ok || delivered != d.info.Delivered.Consumer {
			return fmt.Sprintf("consumer %s is still in use on the source; stop its workers and run again", d.info.Name), nil
		}
		now = append(now, &d.info)
	}
	if len(now) != len(before) {
		return "a consumer was deleted on the source; run again", nil
	}
	s.consumers = now
	return "", nil
}
