package cutoff

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
)

const (
	// tick is the unit in which an outage is measured, so that a pause of this process does not count.
	tick = 500 * time.Millisecond
	// electionTime is how long an outage lasts before clients are sent away. An election takes a few seconds at most.
	electionTime = 10 * time.Second
	// leaveTime is how long a client has to follow the advice.
	leaveTime = 3 * time.Second
	// After quickAdvice notices, a client gets one per slowAdvice. A balancer may send it back to this node a few times, but
	// without a quorum it would return for ever, and the logins of all clients would slow the recovery down.
	quickAdvice = 8
	slowAdvice  = 10 * time.Second
)

// Hub is the part of hub.Hub that a Watcher uses.
type Hub interface {
	ObserveClients() ([]hub.ClientActivity, error)
	AdviseClientToLeave(id uint64)
	DisconnectClient(id uint64)
}

// A Watcher follows the outages of one node.
type Watcher struct {
	Hub Hub
	Log *zap.Logger
	// Action is config.Config.CutOffAction.
	Action string
	// Problem returns why the node's clients do not reach the leaders, or "" if they do.
	Problem func() string
	// JetStreamClients is ingress.Server.JetStreamClients.
	JetStreamClients func(context.Context) (func(account string, published, subscribed []string) bool, error)

	active atomic.Bool
}

// Active reports whether the node has been without its leaders for longer than an election takes.
func (w *Watcher) Active() bool { return w.active.Load() }

// Run watches until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	var age time.Duration
	var current *outage
	task.Every(ctx, tick, func() bool {
		problem := w.Problem()
		if problem == "" {
			if current != nil {
				w.Log.Info("the leaders are reachable again", zap.Int("disconnected_clients", current.disconnects))
			}
			age, current = 0, nil
			w.active.Store(false)
			return true
		}
		age += tick
		if age > electionTime {
			if current == nil {
				w.active.Store(true)
				current = w.beginOutage(ctx, problem)
			}
			if w.Action != config.CutOffNone {
				current.sendAway(age)
			}
		}
		return true
	})
}

func (w *Watcher) beginOutage(ctx context.Context, problem string) *outage {
	if w.Action == config.CutOffNone {
		w.Log.Warn("this node is cut off, or the cluster has no quorum", zap.String("cause", problem))
		return &outage{}
	}
	w.Log.Warn("this node is cut off, or the cluster has no quorum; sending JetStream clients to other nodes",
		zap.String("cause", problem), zap.String("action", w.Action))
	usesJetStream, err := w.JetStreamClients(ctx)
	if err != nil && ctx.Err() == nil {
		w.Log.Warn("cannot read the consumers; idle push subscribers stay connected", zap.Error(err))
	}
	return &outage{
		hub: w.Hub, log: w.Log, usesJetStream: usesJetStream, mayDisconnect: w.Action == config.CutOffDisconnect,
		clients: make(map[string]*client),
	}
}

// An outage records which clients were advised or disconnected. Its times count from the loss of the leaders.
type outage struct {
	hub           Hub
	log           *zap.Logger
	usesJetStream func(account string, published, subscribed []string) bool
	mayDisconnect bool

	advised     map[uint64]time.Duration // by the IDs of open connections
	clients     map[string]*client       // by identity
	disconnects int
	warned      bool
}

// A client stands for all connections of one identity.
type client struct {
	notices int // the ticks in which a connection was advised
	advised time.Duration
	// A connection above lastID may be the successor of one that was closed. It is zero until the first disconnect.
	lastID uint64
}

func (o *outage) sendAway(now time.Duration) {
	connections, err := o.hub.ObserveClients()
	if err != nil && !o.warned {
		o.warned = true
		o.log.Error("cannot list the clients; they stay connected", zap.Error(err))
	}
	var lastID uint64
	for i := range connections {
		lastID = max(lastID, connections[i].ID)
	}
	stillOpen := make(map[uint64]time.Duration)
	for i := range connections {
		connection := &connections[i]
		advised, known := o.advised[connection.ID]
		switch {
		case !known:
			if o.adviseToLeave(connection, now) {
				stillOpen[connection.ID] = now
			}
		case o.mayDisconnect && now-advised == leaveTime:
			stillOpen[connection.ID] = advised
			o.disconnectClient(connection, lastID)
		default:
			stillOpen[connection.ID] = advised
		}
	}
	o.advised = stillOpen
}

// adviseToLeave reports whether it has sent the notice.
func (o *outage) adviseToLeave(connection *hub.ClientActivity, now time.Duration) bool {
	command := isCommand(connection.Name)
	if !command && !o.usesJetStream(connection.Account, connection.Published, connection.Subscribed) {
		return false
	}
	c := o.clients[connection.Identity]
	if c == nil {
		c = &client{}
		o.clients[connection.Identity] = c
	}
	switch quiet := now - c.advised; {
	case quiet == 0: // its other connections were advised in this tick
	case quiet > slowAdvice+leaveTime: // it had found another node
		c.notices = 1
	case command || c.notices < quickAdvice || quiet >= slowAdvice:
		c.notices++
	default:
		return false
	}
	c.advised = now
	o.hub.AdviseClientToLeave(connection.ID)
	return true
}

// isCommand recognizes the commands that must be advised at once. Their first request precedes the recording of their
// publishes, and all runs on a host share an identity. They slow their own reconnects down.
func isCommand(name string) bool {
	return slices.Contains([]string{"holdfast job", "holdfast queue", "holdfast import", "holdfast outbox"}, name) ||
		strings.HasPrefix(name, "holdfast work ")
}

func (o *outage) disconnectClient(connection *hub.ClientActivity, lastID uint64) {
	c := o.clients[connection.Identity]
	if c.lastID == 0 {
		c.lastID = lastID
	}
	if connection.ID <= c.lastID {
		o.disconnects++
		o.hub.DisconnectClient(connection.ID)
	}
}
