package accounts

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/accounts/trail"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// Account is one account of the hub with its two connections on this node.
type Account struct {
	ports.Account
	// Conn and Link are set by Open.
	Conn ports.Conn
	Link ports.Link
	// Trail is shared by all accounts.
	Trail *trail.Trail

	set *Set
	// delivered is set if the link has taken a delivery since MeasureBacklog flushed it.
	delivered atomic.Bool
	warned    atomic.Int64 // when WarnOfMisuse last logged, in Unix seconds
	leafAcks  ackScope
	hubAcks   ackScope
	requests  struct{ total, errors, rejected atomic.Uint64 }
}

// Open connects the account to the hub.
func (a *Account) Open(hub ports.Hub) error {
	var err error
	a.Conn, err = hub.Conn(a.Name)
	if err != nil {
		return err
	}
	a.Link, err = hub.Link(a.Name)
	if err != nil {
		a.Conn.Close()
	}
	return err
}

// lastRequests bounds the wait for messages in flight on a connection that is closing.
const lastRequests = 500 * time.Millisecond

// Flush returns when the handlers have received what the server had sent, or after lastRequests.
func (a *Account) Flush() {
	ctx, cancel := context.WithTimeout(a.set.scope.Ctx, lastRequests)
	defer cancel()
	_ = a.Conn.Flush(ctx) // a connection that is down has nothing in flight
}

// Imports reports whether the account imports an API subject from another account, which then replies to it.
func (a *Account) Imports(subject string) bool {
	return a.set.cfg.Imported(a.Name, subject)
}

// BehindUplink reports whether a reply subject belongs to a client behind the uplink, which only the API of a domain
// crosses.
func (a *Account) BehindUplink(subject string) bool {
	cfg := a.set.cfg
	return a.Uplink && cfg.Domain != "" && cfg.BehindUplink(a.Name, subject)
}

// Counts are the request counters of an account on this node.
type Counts struct {
	// Requests is the number of API replies, and Errors the number of those that were errors.
	Requests, Errors uint64
	// Rejected is the number of messages of any kind that were rejected because of overload or a missing leader.
	Rejected uint64
}

// Counts returns the counters.
func (a *Account) Counts() Counts {
	return Counts{a.requests.total.Load(), a.requests.errors.Load(), a.requests.rejected.Load()}
}

// CountError adds one to Counts.Errors.
func (a *Account) CountError() { a.requests.errors.Add(1) }

// CountRejected adds one to Counts.Rejected.
func (a *Account) CountRejected() { a.requests.rejected.Add(1) }
