package conn

import (
	"strings"
	"time"
)

// A connection is unstable while its last unstableLosses losses lie within unstableWindow of now.
const (
	unstableLosses = 3
	unstableWindow = 10 * time.Second
)

// Status describes the connection and its recent past.
type Status struct {
	// Up reports whether there is a connection; Since is when that last changed.
	Up    bool
	Since time.Time
	// ID is the server's ID of the current or last connection: its cid in the monitoring endpoints.
	ID uint64
	// Unstable reports that the connection keeps being lost, even if it is up now.
	Unstable bool
	// Losses counts the established connections that ended before Close. Err is why the last one did.
	Losses uint64
	Err    error
	// Rejections counts the subscriptions that the server rejected. Rejection is the server's text for the last one on
	// the current connection, or empty.
	Rejections uint64
	Rejection  string
}

// history is the part of Status that outlives a connection.
type history struct {
	upAt       time.Time
	losses     uint64
	lostAt     [unstableLosses]time.Time // a ring, by losses
	err        error
	rejections uint64
	rejection  string
	retried    bool // a reconnect was tried since the last loss
}

func (h *history) connected(now time.Time) { h.upAt, h.rejection = now, "" }

func (h *history) lost(now time.Time, err error) {
	h.lostAt[h.losses%unstableLosses] = now
	h.losses++
	h.err, h.retried = err, false
}

func (h *history) unstable(now time.Time) bool {
	return h.losses >= unstableLosses && now.Sub(h.lostAt[h.losses%unstableLosses]) < unstableWindow
}

// Status returns the current state.
func (c *Conn) Status() Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := &c.st.history
	s := Status{
		ID: c.st.id, Up: c.st.up, Since: c.st.down, Unstable: h.unstable(time.Now()), Losses: h.losses, Err: h.err,
		Rejections: h.rejections, Rejection: h.rejection,
	}
	if s.Up {
		s.Since = h.upAt
	}
	return s
}

// pause is how long to wait before the next attempt to connect. Clients get "no responders" meanwhile, so the first
// attempt after a stable connection is immediate.
func (c *Conn) pause() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := &c.st.history
	first := h.losses > 0 && !h.retried
	h.retried = true
	if first && c.st.down.Sub(h.upAt) > c.cfg.Wait {
		return 0
	}
	return c.cfg.Wait
}

// serverError records an error line of the server, if it is about a subscription.
func (c *Conn) serverError(text string) {
	if !strings.Contains(strings.ToLower(text), "subscription") && !strings.Contains(text, "Invalid Subject") {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.st.history.rejections++
	c.st.history.rejection = strings.Trim(text, "'")
}
