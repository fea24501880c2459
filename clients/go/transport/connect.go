package transport

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// Config describes a connection that reconnects for ever.
type Config struct {
	// Servers is the result of [ParseServers]. Domain is the JetStream domain, or empty.
	Servers []*url.URL
	Domain  string
	// Options returns the settings of nats.go. It is called before each round of tries, so it can read files again.
	Options func() (nats.Options, error)
	// IfDown is the remedy if no server was ever reachable.
	IfDown string
	// Silence is how long the server may leave a ping unanswered. The default is [AnswerTimeout].
	Silence time.Duration
	// OnEvent must not block.
	OnEvent func(Event)
}

// An Event is a change of the connection, or an error that the server has reported.
type Event struct {
	Kind EventKind
	// Server is the address of a server that is connected.
	Server string
	Err    error
}

// An EventKind says what has happened.
type EventKind int

const (
	// Connected follows each successful dial.
	Connected EventKind = iota
	// DialFailed follows each round of tries in which no server has accepted the client.
	DialFailed
	// Disconnected means that the connection has ended.
	Disconnected
	// Replaced means that the client has left a server in lame duck mode. Connected follows it.
	Replaced
	// ServerError does not end the connection. It is only reported if the options have no error handler.
	ServerError
)

// Dial returns once it is connected or has tried each server. While no server accepts the client, [Conn.CheckReady] and
// LastError have the cause.
func Dial(config Config) *Conn {
	config.Silence = cmp.Or(config.Silence, AnswerTimeout)
	owned := &ownedConn{closed: make(chan struct{}), listeners: map[string]*listener{}}
	owned.state.Store(&connState{status: nats.CONNECTING})
	c := New(owned, config.Domain)
	c.owned = owned
	deny := func(violation error) { owned.requests.deny(violation, c.API) }
	owned.dialer = &dialer{Config: config, configured: config.Servers, onViolation: deny}
	go owned.keepConnected(owned.connect())
	go c.pinger.keepAlive(owned.closed)
	return c
}

// Close ends a connection that [Dial] has made. It does nothing for others.
func (c *Conn) Close() {
	if c.owned != nil {
		c.owned.close()
	}
}

// Session returns the latest NATS connection of a Conn that [Dial] has connected. It ends at the next reconnect.
func (c *Conn) Session() *nats.Conn { return c.owned.session().Conn }

// ParseServers reads a list of URLs, and gives each its default scheme and port. Its errors hold no password.
func ParseServers(list string) ([]*url.URL, error) {
	var urls []*url.URL
	for text := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' || r == ' ' }) {
		if !strings.Contains(text, "://") {
			text = "nats://" + text
		}
		u, err := url.Parse(text)
		if err != nil || u.Host == "" { // the error could show a password
			return nil, fmt.Errorf("server URL %d is malformed; write it as nats://user:password@host:4222, "+
				"and percent-encode special characters", len(urls)+1)
		}
		port := cmp.Or(u.Port(), map[string]string{"ws": "80", "wss": "443"}[u.Scheme], "4222")
		u.Host = net.JoinHostPort(u.Hostname(), port)
		urls = append(urls, u)
	}
	if len(urls) == 0 {
		return nil, errors.New("the list of servers has no URL")
	}
	return urls, nil
}
