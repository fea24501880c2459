package deliver

// Unheld counts the unacknowledged messages that no worker holds.
type Unheld struct {
	// Due messages wait for a pull, after their ack wait or a nak.
	Due int
	// Delayed messages wait for the delay of a nak.
	Delayed int
}

// Unheld returns the part of Info.NumAckPending that no worker holds.
func (c *Consumer) Unheld() Unheld {
	if c.pending == nil {
		return Unheld{}
	}
	u := Unheld{Due: c.pending.queued}
	for _, i := range c.pending.heap {
		if c.pending.at(i).place == placeNakDelay {
			u.Delayed++
		}
	}
	return u
}
