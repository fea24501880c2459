package hub

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	// uplinkPingEvery is the pause between two pings on an idle uplink.
	uplinkPingEvery = 500 * time.Millisecond
	// uplinkPatience is how long a server may stay silent after a ping, unless leafnodes.ping_interval is set.
	uplinkPatience = 2 * time.Second
	// drainMargin multiplies the time that the bytes before a ping should take. The ping may wait that long.
	drainMargin = 3
	// uplinkQueue is how long deliveries should wait in an uplink at most, since replies queue behind them.
	uplinkQueue = 500 * time.Millisecond
	// firstRate and minRate are the assumed speed of a new uplink and the lowest estimate, in bytes per second.
	firstRate, minRate = 512 << 10, 64 << 10
	// busyAbove is how many bytes between two measurements make an uplink limit the window.
	busyAbove = 16 << 10
	// lineBytes stands for the protocol line of a message, which nats-server does not count.
	lineBytes = 128
)

// uplinkCounters is one reading of an uplinkState.
type uplinkCounters struct {
	sent, received int64 // bytes and messages
	pingsOut       int
	pingSent       time.Time
	rtt            time.Duration
}

func (s *uplinkState) counters() uplinkCounters {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return uplinkCounters{
		sent: *s.outBytes + *s.outMsgs*lineBytes, received: atomic.LoadInt64(s.inMsgs),
		pingsOut: *s.pingsOut, pingSent: *s.pingSent, rtt: *s.rtt,
	}
}

// ping makes the server's ping timer fire now. It returns false if no timer is set, as before the server has sent its
// subscriptions.
func (s *uplinkState) ping() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := *s.pingTimer
	if t == nil || !t.Stop() {
		return false
	}
	t.Reset(0)
	return true
}

// uplinkMeter pings an uplink, one ping at a time. A reply proves that the other server lives and has read all earlier
// bytes, including those in socket buffers. That gives the backlog and a lower bound of the speed.
//
// nats-server's own check cannot be made this quick: its pings queue behind the deliveries, so one large pull on a slow
// network would close the uplink.
type uplinkMeter struct {
	state    *uplinkState
	patience time.Duration
	rate     float64 // bytes per second

	answered  bool  // some ping was
	confirmed int64 // bytes sent before the last answered ping
	measured  int64 // bytes sent at the last call of measure

	waiting           bool
	mark              int64     // bytes sent before the outstanding ping
	before            time.Time // uplinkCounters.pingSent before it
	pinged, pingedOld time.Time // when it and its predecessor were requested

	received int64
	polled   time.Time
	silence  time.Duration
}

func newUplinkMeter(state *uplinkState, file *server.LeafNodeOpts, now time.Time) *uplinkMeter {
	patience := file.PingInterval * time.Duration(cmp.Or(file.MaxPingsOut, server.DEFAULT_PING_MAX_OUT))
	return &uplinkMeter{state: state, patience: cmp.Or(patience, uplinkPatience), rate: firstRate, polled: now}
}

// poll pings if that is due, and reports how long the server has been silent and whether that is too long.
func (m *uplinkMeter) poll(now time.Time) (silence time.Duration, stale bool) {
	c := m.update()
	if m.waiting && c.received == m.received {
		m.silence += min(now.Sub(m.polled), 2*uplinkPoll) // while this process stalls, it reads no reply
	} else {
		m.silence = 0
	}
	m.polled, m.received = now, c.received
	if now.Sub(m.pinged) >= uplinkPingEvery {
		m.ping(c, now)
	}
	drain := time.Duration(float64(m.mark-m.confirmed) / m.rate * float64(time.Second))
	return m.silence, m.silence > max(m.patience, drainMargin*drain)
}

// measure returns the window for deliveries, or 0 if the uplink carries few, and whether they must wait.
func (m *uplinkMeter) measure(now time.Time) (window int, slow bool) {
	c := m.update()
	slow = c.sent-m.confirmed > m.window()
	busy := slow || c.sent-m.measured >= busyAbove
	m.measured = c.sent
	if !busy {
		return 0, false
	}
	m.ping(c, now)
	return int(m.window()), slow
}

func (m *uplinkMeter) window() int64 { return min(int64(m.rate*uplinkQueue.Seconds()), deliveryWindow) }

func (m *uplinkMeter) ping(c uplinkCounters, now time.Time) {
	switch {
	case m.waiting:
		return
	case c.pingsOut > 0: // one of nats-server's serves as well
		m.before = time.Time{}
	case m.state.ping():
		m.before = c.pingSent
	default:
		return
	}
	m.waiting, m.mark, m.pingedOld, m.pinged = true, c.sent, m.pinged, now
}

// update reads the counters, and notes the reply to the outstanding ping.
func (m *uplinkMeter) update() uplinkCounters {
	c := m.state.counters()
	if !m.waiting || c.pingsOut > 0 || c.pingSent.Equal(m.before) {
		return c
	}
	// These bytes were sent after the previous ping, and have all arrived. Too few of them say nothing of the speed.
	if carried := m.mark - m.confirmed; m.answered && carried >= m.window()/4 {
		rate := float64(carried) / (m.pinged.Sub(m.pingedOld) + c.rtt).Seconds()
		if rate > m.rate || c.rtt > uplinkQueue {
			m.rate = max(min(rate, 2*m.rate), minRate)
		}
	}
	m.waiting, m.answered, m.confirmed, m.silence = false, true, m.mark, 0
	return c
}
