package deliver

// countPlaceholder stands for the number of messages to deliver while the owner counts them. What is stored and removed
// meanwhile adds to it and subtracts from it as usual.
const countPlaceholder = 1 << 62

// BeginCount is SetNumPending for a count of the present state whose result comes later. The owner must not call Wake
// before EndCount: deliveries carry the number.
func (c *Consumer) BeginCount() { c.SetNumPending(countPlaceholder) }

// EndCount takes the result of the count that the last BeginCount began.
func (c *Consumer) EndCount(n uint64) {
	c.numPending = max(c.numPending+n, countPlaceholder) - countPlaceholder
}

// Counting reports whether EndCount is outstanding. Until then Info has no valid NumPending.
func (c *Consumer) Counting() bool { return c.numPending > countPlaceholder/2 }
