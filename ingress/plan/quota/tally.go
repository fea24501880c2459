package quota

import (
	"encoding/json"
	"math/bits"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// sum is a total of reservations. It has 128 bits, because each of them may be close to the largest int64.
type sum struct{ high, low uint64 }

func (s *sum) add(n int64) {
	var carry uint64
	s.low, carry = bits.Add64(s.low, uint64(n), 0)
	s.high += carry + uint64(n>>63)
}

// exceeds reports whether the total with n more is above a limit. A negative limit is none.
func (s *sum) exceeds(n, limit int64) bool {
	total := *s
	total.add(n)
	return limit >= 0 && (total.high != 0 || total.low > uint64(limit))
}

// claim is a configuration that a directory row carries and that its group may not have applied yet.
type claim struct {
	id      record.StreamID
	account string
	kind    kind
	size    charge
}

// Tally checks the creates and updates of one account that are written to the directory together.
type Tally struct {
	ledger  *Ledger
	limits  *Limits
	account string
	streams int
	claims  []claim
	// reported are the reservations of the whole cluster; nil if the ledger's own replicas have them all.
	reported map[record.StreamID]Reservation
}

// A Reservation is the max_bytes of a stream.
type Reservation struct {
	ID       record.StreamID
	Account  string
	Memory   bool
	Replicas int
	MaxBytes int64
}

// Reservations returns those in this node's replica of a group. They include both copies of a stream that is moving.
func (l *Ledger) Reservations(group uint32) (all []Reservation, err error) {
	if err := l.syncGroup(group); err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, e := range l.group(group).streams {
		if e.maxBytes > 0 {
			all = append(all, Reservation{id, e.account.name, e.kind == memory, e.replicas, e.maxBytes})
		}
	}
	return all, nil
}

// UseReservations makes the tally count what the leaders of all groups have reported, instead of this node's replicas.
func (t *Tally) UseReservations(all []Reservation) {
	t.reported = make(map[record.StreamID]Reservation, len(all))
	for _, r := range all {
		t.reported[r.ID] = r
	}
}

// Tally begins a check against limits, for an account that has that many streams. pending are the directory rows, of
// all accounts, that carry a request.
func (l *Ledger) Tally(limits *Limits, account string, streams int, pending []record.StreamRow) *Tally {
	t := &Tally{ledger: l, limits: limits, account: account, streams: streams}
	if limits.BoundsBytes(account) {
		for i := range pending {
			if cfg, ok := requested(&pending[i]); ok {
				t.claim(&pending[i], cfg)
			}
		}
	}
	return t
}

// requested returns the configuration in a row's request. A delete has none.
func requested(row *record.StreamRow) (*jsapi.StreamConfig, bool) {
	cfg := new(jsapi.StreamConfig)
	return cfg, row.Request != nil && json.Unmarshal(row.Request.Body, cfg) == nil
}

func (t *Tally) claim(row *record.StreamRow, cfg *jsapi.StreamConfig) {
	t.claims = append(t.claims, claim{row.ID, row.Account, kindOf(cfg), chargeOf(cfg.MaxBytes, cfg.Replicas)})
}

// Check returns JetStream's error if the create or update that row carries exceeds a quota.
func (t *Tally) Check(row *record.StreamRow) error {
	cfg, ok := requested(row)
	if !ok {
		return nil
	}
	var bad *jsapi.Error
	if row.Phase == record.StreamCreating {
		bad = t.checkCreate(cfg)
	} else {
		bad = t.checkBytes(row.ID, kindOf(cfg), chargeOf(cfg.MaxBytes, cfg.Replicas))
	}
	if bad != nil {
		return bad
	}
	return nil
}

// Add counts a row that passed Check and will be written.
func (t *Tally) Add(row *record.StreamRow) {
	if row.Phase == record.StreamCreating {
		t.streams++
	}
	if cfg, ok := requested(row); ok {
		t.claim(row, cfg)
	}
}

// checkCreate applies the limits in JetStream's order.
func (t *Tally) checkCreate(cfg *jsapi.StreamConfig) *jsapi.Error {
	a := t.limits.Account(t.account)
	if a.MaxStreams > 0 && t.streams >= a.MaxStreams {
		return jsapi.NewError(jsapi.CodeMaximumStreamsLimit)
	}
	if bad := t.limits.CheckMaxConsumers(t.account, cfg); bad != nil {
		return bad
	}
	if a.MaxBytesRequired && cfg.MaxBytes <= 0 {
		return jsapi.NewError(jsapi.CodeStreamMaxBytesRequired)
	}
	// A stream without max_bytes reserves nothing, but needs one byte that is not reserved.
	if bad := t.checkBytes(0, kindOf(cfg), chargeOf(max(cfg.MaxBytes, 1), cfg.Replicas)); bad != nil {
		return bad
	}
	if n := [kinds]int64{a.StoreMaxStreamBytes, a.MemoryMaxStreamBytes}[kindOf(cfg)]; n > 0 && cfg.MaxBytes > n {
		return jsapi.NewError(jsapi.CodeStreamMaxStreamBytesExceeded)
	}
	return nil
}

// checkBytes checks the reservation that a stream asks for; id is 0 for a new one. A reservation that does not grow
// always passes, so that an account above a lowered limit can shrink its streams one by one.
func (t *Tally) checkBytes(id record.StreamID, k kind, want charge) *jsapi.Error {
	if !t.limits.BoundsBytes(t.account) {
		return nil
	}
	l := t.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	account, server := t.reserved(k)
	for _, c := range t.claims {
		if c.kind != k {
			continue
		}
		more := t.growth(c.id, c.size)
		server.add(more.server)
		if c.account == t.account {
			account.add(more.account)
		}
	}
	limit, more := t.limits.bytes(t.account, k), t.growth(id, want)
	exceedsAccount := more.account > 0 && account.exceeds(more.account, limit.account)
	exceedsServer := more.server > 0 && server.exceeds(more.server, limit.server)
	if exceedsAccount ||
		exceedsServer {
		return jsapi.NewError([kinds]jsapi.ErrCode{
			jsapi.CodeStorageResourcesExceeded, jsapi.CodeMemoryResourcesExceeded,
		}[k])
	}
	return nil
}

// reserved returns what the account and all accounts have reserved. The ledger's mu is held.
func (t *Tally) reserved(k kind) (account, server sum) {
	if t.reported == nil {
		return t.ledger.books(t.account).of[k].reserved, t.ledger.server.of[k].reserved
	}
	for _, r := range t.reported {
		if r.Memory != (k == memory) {
			continue
		}
		size := chargeOf(r.MaxBytes, r.Replicas)
		if server.add(size.server); r.Account == t.account {
			account.add(size.account)
		}
	}
	return account, server
}

// growth returns by how much want is above the reservation that a stream has. The ledger's mu is held.
func (t *Tally) growth(id record.StreamID, want charge) charge {
	has := chargeOf(t.reported[id].MaxBytes, t.reported[id].Replicas)
	for _, g := range t.ledger.groups {
		if e := g.streams[id]; e != nil && t.reported == nil {
			has = e.reserved()
		}
	}
	return charge{account: max(want.account-has.account, 0), server: max(want.server-has.server, 0)}
}
