package quota

import (
	"cmp"
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

const defaultRateWindow = 5 * time.Minute

// rate is an exponentially weighted average of how fast a stream's last sequence grows. It is sampled when it is asked
// for, so messages cost nothing. A young average covers only the time since its first sample.
type rate struct {
	lastSeq uint64 // as last read from the replica

	sampledSeq        uint64
	sampled           time.Time
	messages, seconds float64 // weighted
}

// sample returns the rate in messages per second.
func (r *rate) sample(now time.Time, window time.Duration) float64 {
	if elapsed := now.Sub(r.sampled).Seconds(); !r.sampled.IsZero() && elapsed > 0 {
		decay := math.Exp(-elapsed / window.Seconds())
		weight := window.Seconds() * (1 - decay)
		r.messages = r.messages*decay + float64(r.lastSeq-min(r.sampledSeq, r.lastSeq))*weight/elapsed
		r.seconds = r.seconds*decay + weight
	}
	r.sampled, r.sampledSeq = now, r.lastSeq
	return r.messages / max(r.seconds, min(1, window.Seconds()/2))
}

// StreamLoad is what a stream costs its group.
type StreamLoad struct {
	ID            record.StreamID
	Account, Name string
	Bytes         uint64
	// Rate is the average of stored messages per second, as far as earlier calls have observed it.
	Rate     float64
	Replicas int
	// Partner is true for a dead-letter or history stream, which stays with its queue.
	Partner bool
}

// StreamLoads returns the streams that a group owns, in no order, from this node's replica. It reads the rows that have
// changed since the previous call; the first call reads all.
func (l *Ledger) StreamLoads(group uint32) []StreamLoad {
	_ = l.syncGroup(group) // as in Run
	l.mu.Lock()
	defer l.mu.Unlock()
	g, now := l.group(group), time.Now()
	loads := make([]StreamLoad, 0, len(g.streams))
	for id, e := range g.streams {
		if e.hash == 0 {
			continue // known only from a publish
		}
		if perSecond := e.rate.sample(now, cmp.Or(l.sources.RateWindow, defaultRateWindow)); !e.foreign {
			loads = append(loads, StreamLoad{
				ID: id, Account: e.account.name, Name: e.name, Bytes: uint64(e.stored + e.storedSaved), Rate: perSecond,
				Replicas: e.replicas, Partner: e.partner,
			})
		}
	}
	return loads
}
