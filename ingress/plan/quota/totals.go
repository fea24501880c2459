package quota

import (
	"encoding/json"
	"fmt"
)

// totals are the bytes that one group stores, by account.
type totals map[string][kinds]total

// total is a charge as it is sent to other nodes.
type total struct {
	Account int64 `json:"a,omitempty"`
	Server  int64 `json:"s,omitempty"`
	// The saved state of jobs comes on top.
	AccountSaved int64 `json:"as,omitempty"`
	ServerSaved  int64 `json:"ss,omitempty"`
}

// Totals returns the bytes of each account in a group that this node leads, for SetTotals on the other nodes. It returns
// nil while no limit bounds bytes.
func (l *Ledger) Totals(group uint32) json.RawMessage {
	if !l.metering.Load() {
		return nil
	}
	sums := make(totals)
	l.mu.Lock()
	g := l.group(group)
	leading := g.leading
	for _, e := range g.streams {
		if size, saved := e.size(), e.saved(); !e.foreign && size.server+saved.server > 0 {
			t := sums[e.account.name]
			t[e.kind].Account += size.account
			t[e.kind].Server += size.server
			t[e.kind].AccountSaved += saved.account
			t[e.kind].ServerSaved += saved.server
			sums[e.account.name] = t
		}
	}
	l.mu.Unlock()
	if !leading {
		return nil
	}
	b, _ := json.Marshal(sums) //nolint:errchkjson // strings and integers
	return b
}

// SetTotals makes what another node's Totals returned count in place of this node's replica of the group, if it has one.
// It has no effect while this node leads the group.
func (l *Ledger) SetTotals(group uint32, encoded json.RawMessage) error {
	if len(encoded) == 0 || !l.metering.Load() {
		return nil
	}
	sums := make(totals)
	if err := json.Unmarshal(encoded, &sums); err != nil {
		return fmt.Errorf("the totals of group %d: %w", group, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if g := l.group(group); !g.leading {
		l.setAnnounced(g, sums)
	}
	return nil
}

// setAnnounced replaces the announced totals of a group, and adjusts the balances. l.mu is held.
func (l *Ledger) setAnnounced(g *groupBooks, sums totals) {
	l.postGroup(g, -1)
	g.announced = sums
	l.postGroup(g, +1)
}

// postGroup is post for everything that counts for a group.
func (l *Ledger) postGroup(g *groupBooks, sign int64) {
	if g.announced == nil {
		for _, e := range g.streams {
			l.post(e, sign)
		}
	}
	for account, byKind := range g.announced {
		for k, t := range byKind {
			l.books(account).of[k].used += sign * t.Account
			l.server.of[k].used += sign * t.Server
			l.books(account).of[k].saved += sign * t.AccountSaved
			l.server.of[k].saved += sign * t.ServerSaved
		}
	}
}
