package quota

import "github.com/holdfast-mq/holdfast/storage/record"

// History is a history stream that has records, as this node's replica has it.
type History struct {
	Group uint32
	ID    record.StreamID
	Bytes int64
}

// Space is a byte limit and the histories that count against it. Its sizes are in bytes of one replica.
type Space struct {
	Limit     int64
	Free      int64 // negative above the limit
	Histories []History
}

func (e *entry) asHistory(id record.StreamID) History {
	return History{Group: e.group.id, ID: id, Bytes: e.stored}
}

// Stored returns the bytes of all streams in this node's replicas, and the histories among them.
func (l *Ledger) Stored() (bytes int64, histories []History) {
	_ = l.Sync() // as in Run
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.groups {
		for id, e := range g.streams {
			bytes += e.stored
			if e.history && e.stored > 0 && !e.foreign {
				histories = append(histories, e.asHistory(id))
			}
		}
	}
	return bytes, histories
}

// Crowded returns the byte limits that are more than half used. It leaves out the histories with max_bytes, whose space
// is reserved.
func (l *Ledger) Crowded() (spaces []Space) {
	limits := l.limits.Load()
	if limits == nil || !l.metering.Load() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	crowded := make(map[*balance]*Space)
	check := func(b *balance, limit int64) {
		if limit >= 0 && b.total() > limit/2 {
			crowded[b] = &Space{Limit: limit, Free: limit - b.total()}
		}
	}
	for k := range kinds {
		check(&l.server.of[k], limits.bytes("", k).server)
		for name, account := range l.accounts {
			check(&account.of[k], limits.bytes(name, k).account)
		}
	}
	if len(crowded) == 0 {
		return nil
	}
	replicas := l.addHistories(crowded)
	for b, s := range crowded {
		n := int64(max(replicas[b], 1))
		spaces = append(spaces, Space{Limit: s.Limit / n, Free: s.Free / n, Histories: s.Histories})
	}
	return spaces
}

// addHistories fills in the histories of the spaces, and returns how often each account is charged for them. l.mu is held.
func (l *Ledger) addHistories(spaces map[*balance]*Space) (replicas map[*balance]int) {
	replicas = make(map[*balance]int)
	for _, g := range l.groups {
		for id, e := range g.streams {
			if !e.history || e.stored == 0 || e.foreign || e.maxBytes > 0 {
				continue
			}
			account := &e.account.of[e.kind]
			replicas[account] = max(replicas[account], e.replicas)
			for _, s := range [...]*Space{spaces[account], spaces[&l.server.of[e.kind]]} {
				if s != nil {
					s.Histories = append(s.Histories, e.asHistory(id))
				}
			}
		}
	}
	return replicas
}
