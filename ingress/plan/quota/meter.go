package quota

import (
	"math"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Meter is the leader's access to the ledger for one stream. The zero value is off.
type Meter struct {
	ledger  *Ledger
	account string
	group   uint32
	id      record.StreamID
}

// Meter returns the meter of a stream.
func (l *Ledger) Meter(row *record.StreamRow) Meter {
	return Meter{ledger: l, account: row.Account, group: row.Group, id: row.ID}
}

// On reports whether a byte limit is set. The other methods may be called only if it was.
func (m *Meter) On() bool { return m.ledger != nil && m.ledger.metering.Load() }

// Admit checks a message of size bytes for a stream that holds the planned bytes. It charges an admitted message at
// once, so that no other group takes the same space. The caller then calls Set, whether it stores the message or not.
//
// As in JetStream, the server rejects once it is above its limit, and the account rejects the message that would
// take it there, even if storing it would remove others.
func (m *Meter) Admit(cfg *jsapi.StreamConfig, planned, size uint64) *jsapi.Error {
	return m.admit(cfg, planned, size, 0, (*balance).total)
}

// AdmitFollowUp is Admit for a message that takes the place of another, such as a dead letter or a record. A job needs it in
// order to end, so it may use two margins. It ignores saved state, because the end of a job frees that.
func (m *Meter) AdmitFollowUp(cfg *jsapi.StreamConfig, planned, size uint64) *jsapi.Error {
	return m.admit(cfg, planned, size, 2, (*balance).messages)
}

// AdmitChild is AdmitFollowUp for a job that a running job publishes. It may use one margin.
func (m *Meter) AdmitChild(cfg *jsapi.StreamConfig, planned, size uint64) *jsapi.Error {
	return m.admit(cfg, planned, size, 1, (*balance).messages)
}

// smallResult is the largest result that may use a second margin. The report of a failure usually fits.
const smallResult = 4 << 10

// AdmitResult is AdmitChild for the outcome of a job that is kept in a stream.
func (m *Meter) AdmitResult(cfg *jsapi.StreamConfig, planned, size uint64) *jsapi.Error {
	if size > smallResult {
		return m.AdmitChild(cfg, planned, size)
	}
	return m.AdmitFollowUp(cfg, planned, size)
}

// admit lets usage exceed each limit by a number of margins.
func (m *Meter) admit(
	cfg *jsapi.StreamConfig, planned, size uint64, margins int64, used func(*balance) int64,
) *jsapi.Error {
	l := m.ledger
	limits := l.limits.Load()
	if limits == nil {
		return nil
	}
	k := kindOf(cfg)
	limit := limits.bytes(m.account, k)
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entry(m.account, l.group(m.group), m.id, cfg)
	l.plan(e, planned)
	account := used(&e.account.of[k]) + chargeOf(int64(size), e.replicas).account
	switch {
	case limit.server >= 0 && used(&l.server.of[k])-limit.server > limit.server/marginDivisor*margins:
		m.warn(&l.server, k.serverSetting(), limit.server)
		return jsapi.NewError(jsapi.CodeInsufficientResources)
	case limit.account >= 0 && account-limit.account > limit.account/marginDivisor*margins:
		m.warn(e.account, k.accountSetting(), limit.account)
		return jsapi.NewError(jsapi.CodeAccountResourcesExceeded)
	}
	l.plan(e, planned+size)
	return nil
}

// Free returns how many more bytes the tightest limit allows the stream, which is negative above it, and that limit. Like
// AdmitFollowUp, it ignores saved state.
func (m *Meter) Free(cfg *jsapi.StreamConfig) (free, limit int64) {
	l, k := m.ledger, kindOf(cfg)
	free, limit = math.MaxInt64, math.MaxInt64
	limits := l.limits.Load()
	if limits == nil {
		return free, limit
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	of, replicas := limits.bytes(m.account, k), chargeOf(1, cfg.Replicas).account
	if of.server >= 0 {
		free, limit = of.server-l.server.of[k].used, of.server
	}
	if left := (of.account - l.books(m.account).of[k].used) / replicas; of.account >= 0 && left < free {
		free, limit = left, of.account/replicas
	}
	return free, limit
}

// Set records the planned size of the stream.
func (m *Meter) Set(planned uint64) {
	l := m.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.group(m.group).streams[m.id]; e != nil {
		l.plan(e, planned)
	}
}

func (l *Ledger) plan(e *entry, bytes uint64) {
	if !e.led {
		e.plannedSaved = e.storedSaved
	}
	if !e.led || e.planned != int64(bytes) {
		l.change(e, func() { e.led, e.planned = true, int64(bytes) })
	}
}

// warnEvery is how often an account or the server logs that it is full.
const warnEvery = time.Minute

func (m *Meter) warn(b *books, setting string, limit int64) {
	if now := time.Now(); now.Sub(b.warned) >= warnEvery {
		b.warned = now
		m.ledger.log.Warn("storage quota reached; rejecting publishes until messages are removed or the limit is raised",
			zap.String("account", m.account), zap.String("setting", setting), zap.Int64("limit", limit))
	}
}
