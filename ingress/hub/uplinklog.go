package hub

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"go.uber.org/zap"
)

const (
	// rejectedUplinkPause delays the next dial after a server rejected the uplink. nats-server has one interval for all
	// failures, and it is short so that a lost server is replaced quickly.
	rejectedUplinkPause = time.Second
	// repeatErrorAfter is the shortest time between two logged errors of one host while the uplink is down.
	repeatErrorAfter = 30 * time.Second
	// maxUplinkErrors bounds the hosts whose error is kept, and maxErrorText the length of each.
	maxUplinkErrors, maxErrorText = 16, 400
	// adoptTimeout bounds how long a new uplink waits for its limit to be lifted.
	adoptTimeout = time.Second
)

var (
	leafID     = regexp.MustCompile(`^\S* - lid(?:_ws)?:(\d+) - `)
	leafDialed = regexp.MustCompile(`^ for account: (.*) \((\S+)\)$`)
)

type uplinkError struct {
	text   string
	logged time.Time
}

// uplinkOf returns the uplink that a log line is about, and the rest of the line's format.
func (h *Hub) uplinkOf(format string) (c *uplinkConn, id uint64, rest string) {
	u := &h.uplinks
	if len(u.accounts) == 0 {
		return nil, 0, ""
	}
	m := leafID.FindStringSubmatch(format)
	if m == nil {
		return nil, 0, ""
	}
	id, _ = strconv.ParseUint(m[1], 10, 64) // digits of a uint64
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.conns[id], id, format[len(m[0]):]
}

// uplinkNotice follows an uplink from its dial to its close. It reports whether the line was about one.
func (h *Hub) uplinkNotice(format string, v []any) bool {
	c, id, rest := h.uplinkOf(format)
	switch {
	case strings.HasPrefix(rest, "Leafnode connection created") && len(v) > 0:
		return h.uplinkDialed(id, fmt.Sprint(v[0]))
	case c == nil:
		return false
	case strings.HasPrefix(rest, "JetStream using domains") && len(v) == 2:
		h.uplinkRegistered(c, fmt.Sprint(v[1]))
	case strings.HasPrefix(rest, "%s connection closed") && len(v) > 1:
		h.uplinkClosed(c, fmt.Sprint(v[1]))
	default:
		return false
	}
	return true
}

func (h *Hub) uplinkDialed(id uint64, suffix string) bool {
	u := &h.uplinks
	m := leafDialed.FindStringSubmatch(suffix)
	if len(m) == 0 || !slices.Contains(*u.enabled.Load(), m[1]) {
		return false
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.conns[id] = &uplinkConn{id: id, account: m[1], host: m[2], dialed: time.Now()}
	return true
}

// uplinkRegistered runs before the server sends its subscriptions, and so before the first message can arrive.
func (h *Hub) uplinkRegistered(c *uplinkConn, theirDomain string) {
	u := &h.uplinks
	if h.plan.attached && theirDomain == h.Domain() {
		text := fmt.Sprintf("the server's own JetStream has the domain %q too (choose another --js-domain)", theirDomain)
		u.mu.Lock()
		c.conflict = text
		u.mu.Unlock()
		h.noteError(c, text)
	}
	// On another goroutine, because the poll takes locks whose holders may be waiting for the logger.
	done := make(chan struct{})
	go func() {
		defer close(done)
		h.pollUplinks()
		select {
		case u.changed <- struct{}{}:
		default:
		}
	}()
	select {
	case <-done:
	case <-time.After(adoptTimeout):
	}
}

func (h *Hub) uplinkClosed(c *uplinkConn, reason string) {
	u := &h.uplinks
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.conns, c.id)
	a := u.accounts[c.account]
	if a.status.Up && a.upID == c.id {
		a.status.Up, a.status.Since = false, time.Now()
		a.status.Losses++
	}
	if !c.failed {
		h.recordError(a, c.host, "connection closed: "+reason)
	}
}

// uplinkFailure records an error of an uplink. It reports whether the line was about one.
func (h *Hub) uplinkFailure(format string, v []any) bool {
	if strings.HasPrefix(format, "Error trying to connect as leafnode") && len(v) == 3 {
		return h.dialFailed(fmt.Sprint(v[0]), fmt.Sprint(v[2]))
	}
	c, _, rest := h.uplinkOf(format)
	if c == nil {
		return false
	}
	text := strings.TrimPrefix(fmt.Sprintf(rest, v...), "Leafnode Error ")
	remedy, rejected := uplinkRemedy(text)
	if remedy != "" {
		text += " (" + remedy + ")"
	}
	h.noteError(c, text)
	if rejected { // the connection's read loop holds none of its locks here, and it is what starts the next dial
		select {
		case <-time.After(rejectedUplinkPause):
		case <-h.ctx.Done():
		}
	}
	return true
}

// uplinkRemedy explains an error of nats-server, and reports whether a new attempt would fail in the same way.
func uplinkRemedy(text string) (remedy string, rejected bool) {
	for _, known := range []struct {
		text, remedy string
		rejected     bool
	}{
		{"Authorization Violation", "check the credentials, and that the user may connect as a leafnode", true},
		{"maximum account active connections", "allow the account one leafnode connection per node", true},
		{"handshake error", "check that the listener has TLS; a private CA needs a remote in --nats-config", true},
		{server.ErrConnectedToWrongPort.Error(), "give the port of the server's leafnodes block", true},
		{"Maximum Payload Violation", "set --nats-max-payload to the limit of their account", false},
		{"same cluster name", "set another cluster.name in --nats-config, or choose another --js-domain", false},
		{"Duplicate Remote LeafNode", "another Holdfast cluster has this node id; give each its own --js-domain", true},
	} {
		if strings.Contains(text, known.text) {
			return known.remedy, known.rejected
		}
	}
	return "", false
}

// dialFailed records a failed dial for the accounts whose remote has that host. A host that no remote names was learned
// from another server, whose own error is recorded.
func (h *Hub) dialFailed(host, text string) bool {
	u := &h.uplinks
	found := false
	for _, r := range h.plan.file.opts.LeafNode.Remotes {
		a := u.accounts[localAccount(r)]
		if a != nil && slices.ContainsFunc(r.URLs, func(to *url.URL) bool { return to.Host == host }) {
			found = true
			u.mu.Lock()
			h.recordError(a, host, text)
			u.mu.Unlock()
		}
	}
	return found
}

// noteError records the first error of a connection.
func (h *Hub) noteError(c *uplinkConn, text string) {
	u := &h.uplinks
	u.mu.Lock()
	defer u.mu.Unlock()
	if !c.failed {
		c.failed = true
		h.recordError(u.accounts[c.account], c.host, text)
	}
}

// recordError keeps the last error of a host, and logs it unless it repeats. The caller holds uplinks.mu.
func (h *Hub) recordError(a *uplinkAccount, host, text string) {
	last, known := a.errors[host]
	isFull := !known && len(a.errors) >= maxUplinkErrors
	if isFull || h.ctx.Err() != nil {
		return
	}
	last.text = text[:min(len(text), maxErrorText)]
	if time.Since(last.logged) >= repeatErrorAfter {
		last.logged = time.Now()
		h.log.Warn("uplink failed; retrying",
			zap.String("account", a.status.Account), zap.String("server", host), zap.String("error", last.text))
	}
	a.errors[host] = last
}
