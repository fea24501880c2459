package deliver

// countPlaceholder is the value of numPending while the owner counts the messages. Messages that are stored and removed
// meanwhile adjust it as usual, and EndCount adds that difference to the result.
const countPlaceholder = 1 << 62

// BeginCount replaces SetNumPending when the owner counts the current messages in the background. The owner must not
// call Wake before EndCount, because deliveries carry the number.
func (c *Consumer) BeginCount() { c.SetNumPending(countPlaceholder) }

// EndCount takes the result of the count that the last BeginCount began.
func (c *Consumer) EndCount(n uint64) {
	c.numPending = max(c.numPending+n, countPlaceholder) - countPlaceholder
}

// Counting reports whether EndCount is outstanding. Until then Info has no valid NumPending.
func (c *Consumer) Counting() bool { return c.numPending > countPlaceholder/2 }
