package fairshare

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// A Budget is a limited resource. It is safe for concurrent use.
type Budget struct {
	limit int64

	mu      sync.Mutex
	used    int64
	holders map[string]*holder
	waiters []*waiter // the longest wait first
	// newestIsNext alternates with each grant to a waiter.
	newestIsNext bool

	claimsMade atomic.Uint64
}

// A holder has the claims of one name that are not evicted, oldest first.
type holder struct {
	amount int64
	claims list.List
}

type waiter struct {
	claim   *Claim
	amount  int64
	granted chan struct{}
}

// A Claim is one request's part of a Budget.
type Claim struct {
	budget  *Budget
	name    string
	number  uint64 // higher for a newer claim
	amount  int64
	place   *list.Element // among the holder's claims
	evicted bool
	onEvict func()
}

// New returns an unused Budget.
func New(limit int64) *Budget { return &Budget{limit: limit, holders: map[string]*holder{}} }

// Limit returns the size of the resource.
func (b *Budget) Limit() int64 { return b.limit }

// Used returns the sum of all claims.
func (b *Budget) Used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// NewClaim returns an empty claim of a holder. onEvict asks its owner to release the claim soon. That function is never
// called after Release, and must neither block nor use the Budget.
func (b *Budget) NewClaim(holderName string, onEvict func()) *Claim {
	return &Claim{budget: b, name: holderName, number: b.claimsMade.Add(1), onEvict: onEvict}
}

// Amount returns the size of the claim. Only its owner may call it.
func (c *Claim) Amount() int64 { return c.amount }

// Take adds to the claim, if the amount is free or a larger holder can give way.
func (c *Claim) Take(amount int64) bool {
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	return c.take(amount)
}

// Await is like Take, but waits for its turn until the context ends. The claim must be empty. While anybody
// waits, every claim is asked to hurry through its onEvict.
func (c *Claim) Await(ctx context.Context, amount int64) bool {
	b := c.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.take(amount) {
		return true
	}
	w := &waiter{claim: c, amount: amount, granted: make(chan struct{})}
	if len(b.waiters) == 0 {
		b.hurryAll()
	}
	b.waiters = append(b.waiters, w)
	b.grantWaiters() // it may come before a larger waiter that does not fit
	b.mu.Unlock()
	select {
	case <-w.granted:
	case <-ctx.Done():
	}
	b.mu.Lock()
	if c.amount > 0 {
		return true
	}
	b.waiters = slices.DeleteFunc(b.waiters, func(other *waiter) bool { return other == w })
	b.grantWaiters()
	return false
}

// Release empties the claim, which can then be used again. It accepts nil.
func (c *Claim) Release() {
	if c == nil || c.amount == 0 {
		return
	}
	b := c.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if !c.evicted {
		c.leaveHolder()
	}
	b.used -= c.amount
	c.amount = 0
	c.evicted = false
	b.grantWaiters()
}

func (c *Claim) take(amount int64) bool {
	b := c.budget
	if c.evicted {
		return false
	}
	isFree := b.used+amount <= b.limit && len(b.waiters) == 0
	if !isFree && !b.evictFor(c.name, amount) {
		return false
	}
	c.add(amount)
	return true
}

// evictFor evicts claims of the largest holder, if that has more than the named holder would have with the amount.
func (b *Budget) evictFor(name string, amount int64) bool {
	threshold := b.amountOf(name) + amount
	var largest *holder
	for _, h := range b.holders {
		if h.amount > threshold {
			largest = h
			threshold = h.amount
		}
	}
	if largest == nil || b.used+amount > 2*b.limit {
		return false
	}
	for missing := min(amount, b.used+amount-b.limit); missing > 0; {
		oldest, _ := largest.claims.Front().Value.(*Claim)
		oldest.leaveHolder()
		oldest.evicted = true
		oldest.onEvict()
		missing -= oldest.amount
	}
	return true
}

func (b *Budget) hurryAll() {
	for _, h := range b.holders {
		for place := h.claims.Front(); place != nil; place = place.Next() {
			claim, _ := place.Value.(*Claim)
			claim.onEvict()
		}
	}
}

func (b *Budget) grantWaiters() {
	for len(b.waiters) > 0 && b.used < b.limit {
		position := b.nextWaiter()
		next := b.waiters[position]
		if b.used+next.amount > b.limit {
			return
		}
		b.waiters = slices.Delete(b.waiters, position, position+1)
		b.newestIsNext = !b.newestIsNext
		next.claim.add(next.amount)
		close(next.granted)
	}
}

// nextWaiter returns the position of a waiter of the smallest holder. Among equal holders, the newest claim and the longest
// wait take turns. So a crowd cannot delay those who come after it, and the crowd still gets half of the grants.
func (b *Budget) nextWaiter() int {
	best, least := 0, b.amountOf(b.waiters[0].claim.name)
	for position, w := range b.waiters {
		amount := b.amountOf(w.claim.name)
		isNewer := b.newestIsNext && w.claim.number > b.waiters[best].claim.number
		if amount < least || (amount == least && isNewer) {
			best, least = position, amount
		}
	}
	return best
}

func (b *Budget) amountOf(name string) int64 {
	if h := b.holders[name]; h != nil {
		return h.amount
	}
	return 0
}

func (c *Claim) add(amount int64) {
	h := c.budget.holders[c.name]
	if h == nil {
		h = new(holder)
		c.budget.holders[c.name] = h
	}
	if c.place == nil {
		c.place = h.claims.PushBack(c)
	}
	c.amount += amount
	h.amount += amount
	c.budget.used += amount
	if len(c.budget.waiters) > 0 {
		c.onEvict()
	}
}

func (c *Claim) leaveHolder() {
	h := c.budget.holders[c.name]
	h.claims.Remove(c.place)
	c.place = nil
	h.amount -= c.amount
	if h.claims.Len() == 0 {
		delete(c.budget.holders, c.name)
	}
}
