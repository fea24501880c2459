package quota

import (
	"encoding/binary"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// marginDivisor sets the margin, which is the part of a limit by which stored jobs may exceed it. Publishes stop at the
// limit itself, so a backlog that fills a quota leaves room for its jobs to run.
const marginDivisor = 8

// HasSaved reports whether a stream can hold the saved state of jobs.
func HasSaved(cfg *jsapi.StreamConfig) bool { return cfg.IsJobQueue() || cfg.DeadLetterFor() != "" }

// SavedBytes returns the size of the saved state of a stream in a replica.
func SavedBytes(replica Replica, id record.StreamID) uint64 {
	key := []byte{0, 0, 0, 0, rowkind.SavedSize}
	value, _, _ := replica.JobRow(id, key) // the node reports a replica that it cannot read
	size, _ := binary.Uvarint(value)
	return size
}

// readSaved follows store.
func (l *Ledger) readSaved(g *groupBooks, replica Replica, id record.StreamID) {
	l.mu.Lock()
	e := g.streams[id]
	l.mu.Unlock()
	if e == nil || !e.hasSaved {
		return
	}
	size := SavedBytes(replica, id)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.change(e, func() { e.storedSaved = int64(size) })
}

func (e *entry) saved() charge {
	if e.led {
		return chargeOf(e.plannedSaved, e.replicas)
	}
	return chargeOf(e.storedSaved, e.replicas)
}

// SetSaved is Set that also records the planned size of the stream's saved state.
func (m *Meter) SetSaved(planned, saved uint64) {
	l := m.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.group(m.group).streams[m.id]; e != nil {
		l.planSaved(e, planned, saved)
	}
}

func (l *Ledger) planSaved(e *entry, planned, saved uint64) {
	l.change(e, func() { e.led, e.planned, e.plannedSaved = true, int64(planned), int64(saved) })
}

// CheckSaved is SetSaved, and returns an error if size more bytes of saved state would exceed a limit and its margin. It
// then also returns all saved state that counts against that limit, in bytes of one replica.
func (m *Meter) CheckSaved(cfg *jsapi.StreamConfig, planned, saved, size uint64) (all uint64, err *jsapi.Error) {
	l, k := m.ledger, kindOf(cfg)
	limits := l.limits.Load()
	if limits == nil {
		return 0, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entry(m.account, l.group(m.group), m.id, cfg)
	l.planSaved(e, planned, saved)
	check := func(b *books, more, limit int64, setting string, code jsapi.ErrCode) *jsapi.Error {
		if limit < 0 || b.of[k].total()+more-limit <= limit/marginDivisor {
			return nil
		}
		m.warn(b, setting, limit)
		return jsapi.WithText(code, fmt.Sprintf("%s of %d bytes is used up, so the state of jobs can grow only slowly: "+
			"repeat the request, remove jobs or dead letters, or raise the limit", setting, limit))
	}
	limit, more := limits.bytes(m.account, k), chargeOf(int64(size), e.replicas)
	if err := check(&l.server, more.server, limit.server, k.serverSetting(), jsapi.CodeInsufficientResources); err != nil {
		return uint64(l.server.of[k].saved), err
	}
	all = uint64(e.account.of[k].saved / chargeOf(1, e.replicas).account)
	return all, check(e.account, more.account, limit.account, k.accountSetting(), jsapi.CodeAccountResourcesExceeded)
}
