package quota

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Growth is a change of a stream's size, which may be negative.
type Growth struct {
	Config *jsapi.StreamConfig
	Bytes  int64
}

// CheckFit returns an error if streams that grow at once would exceed a byte limit of their account or of the server.
func (l *Ledger) CheckFit(account string, streams []Growth) error {
	limits := l.Limits()
	if !limits.BoundsBytes(account) {
		return nil
	}
	_ = l.Sync() // as in Run
	var more [kinds]charge
	for _, s := range streams {
		more[kindOf(s.Config)].server += s.Bytes
		more[kindOf(s.Config)].account += s.Bytes * int64(max(s.Config.Replicas, 1))
	}
	check := func(setting string, limit, used, needed int64) error {
		if limit < 0 || needed <= 0 || used+needed <= limit {
			return nil
		}
		return fmt.Errorf("it needs %d bytes, and %s leaves %d of %d; raise that limit, or free space",
			needed, setting, max(limit-used, 0), limit)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for k := range kinds {
		limit := limits.bytes(account, k)
		if err := check(k.serverSetting(), limit.server, l.server.of[k].total(), more[k].server); err != nil {
			return err
		}
		if err := check(k.accountSetting(), limit.account, l.books(account).of[k].total(), more[k].account); err != nil {
			return err
		}
	}
	return nil
}
