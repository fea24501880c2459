package fairshare

import (
	"container/list"
	"context"
	"slices"
	"sync"
)

// A Budget is a limited resource. It is safe for concurrent use.
type Budget struct {
	limit int64

	mu      sync.Mutex
	used    int64
	holders map[string]*holder
	waiters []*waiter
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
	return &Claim{budget: b, name: holderName, onEvict: onEvict}
}

// Amount returns the size of the claim. Only its owner may call it.
func (c *Claim) Amount() int64 { return c.amount }

// Take adds to the claim, if the amount is free or a larger holder can give way.
func (c *Claim) Take(amount int64) bool {
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	return c.take(amount)
}

// Await is like Take, but waits for its turn until the context ends. The claim must be empty.
func (c *Claim) Await(ctx context.Context, amount int64) bool {
	b := c.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.take(amount) {
		return true
	}
	w := &waiter{claim: c, amount: amount, granted: make(chan struct{})}
	b.waiters = append(b.waiters, w)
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
	threshold := amount
	if own := b.holders[name]; own != nil {
		threshold += own.amount
	}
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

func (b *Budget) grantWaiters() {
	for len(b.waiters) > 0 && b.used+b.waiters[0].amount <= b.limit {
		first := b.waiters[0]
		b.waiters[0] = nil
		b.waiters = b.waiters[1:]
		first.claim.add(first.amount)
		close(first.granted)
	}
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
