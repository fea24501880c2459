package discovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
	"go.uber.org/zap"
)

// eventBuffer is the capacity of the channel from Serf to pumpEvents. Serf's own stages buffer more, and drop events
// when they are full.
const eventBuffer = 256

// bindAttempts bounds the attempts to find a port that is free for both TCP and UDP.
const bindAttempts = 10

// A Discovery is this node's view of the cluster. It is safe for concurrent use.
type Discovery struct {
	log        *zap.Logger
	libraryLog *libraryLog
	timings    timings
	addr       netip.AddrPort
	serf       *serf.Serf
	gate       *gate
	keyring    *memberlist.Keyring // nil without a secret key
	events     chan serf.Event
	queue      *queue
	seeds      *seeds
	changes    chan []Member
	stop       context.CancelFunc
	done       chan struct{}            // closed when everything has ended
	latest     atomic.Pointer[[]Member] // written only by maintainMembers
	duplicate  atomic.Pointer[Conflict] // set once, by a rejected join; see Twin
	announced  []Conflict               // the conflicts at the latest send on changes; owned by maintainMembers

	bound      netip.AddrPort // where the sockets are bound
	lookupHost func(ctx context.Context, host string) ([]netip.Addr, error)
	incomplete func() bool

	tagsMu sync.Mutex
	tags   Tags // guarded by tagsMu

	joinMu  sync.Mutex     // held while joining and while leaving
	leaves  sync.WaitGroup // the goroutine of Leave; nothing is added once ended
	lifeMu  sync.Mutex
	leaving bool // guarded by lifeMu
	ended   bool // guarded by lifeMu
}

// Start binds the sockets and begins to contact the seeds, without waiting for them. Everything it starts ends with ctx
// or with Shutdown. An error wraps ErrConfig, ErrTagsTooLong or a socket error.
func Start(ctx context.Context, c Config) (*Discovery, error) {
	ends, err := c.validate(ctx)
	if err != nil {
		return nil, err
	}
	t, err := timingsOf(c.Profile)
	if err != nil {
		return nil, err
	}
	c.Tags.NodeID = c.NodeID
	tags, err := c.Tags.encode()
	if err != nil {
		return nil, err
	}
	library := newLibraryLog(c.Logger)
	library.rejected = c.Rejected
	library.self = c.NodeID
	library.restarting = c.Restarting
	sc, err := c.serfConfig(&t, tags, library)
	if err != nil {
		return nil, err
	}
	// Serf leaks goroutines when it cannot bind, so the sockets are opened first.
	sockets, port, err := bindSockets(ends.bind, library)
	if err != nil {
		return nil, err
	}
	bound := netip.AddrPortFrom(ends.bind.Addr(), port)
	if p := ends.advertise.Port(); p != 0 {
		port = p
	}
	transport := newSecuredTransport(sockets, &c, t.dial, library)
	sc.MemberlistConfig.Transport = transport
	sc.MemberlistConfig.BindAddr, sc.MemberlistConfig.BindPort = ends.bind.Addr().String(), int(port)
	sc.MemberlistConfig.AdvertiseAddr = ends.advertise.Addr().String()
	sc.MemberlistConfig.AdvertisePort = int(port)

	d := &Discovery{
		log: c.Logger, libraryLog: library, timings: t, tags: c.Tags,
		addr:  netip.AddrPortFrom(ends.advertise.Addr(), port),
		bound: bound, lookupHost: c.LookupHost, incomplete: c.Incomplete,
		queue: newQueue(), seeds: newSeeds(c.Join),
		changes: make(chan []Member, 1), done: make(chan struct{}),
	}
	if err := d.createSerf(sc); err != nil {
		return nil, errors.Join(err, transport.Shutdown())
	}
	ctx, d.stop = context.WithCancel(ctx)
	go d.run(ctx)
	return d, nil
}

// createSerf starts Serf with the gate as its admission check. Serf calls the gate before serf.Create returns, so the
// gate's probe must cope with a missing memberlist.
func (d *Discovery) createSerf(sc *serf.Config) error {
	var ml atomic.Pointer[memberlist.Memberlist]
	d.gate = &gate{
		self: nodeAt{sc.NodeName, d.addr}, log: d.libraryLog, changed: d.queue.signal, keepFor: d.timings.keepRejection,
		probe: func(name string, at netip.AddrPort) bool {
			m := ml.Load()
			if m == nil {
				return false
			}
			_, err := m.Ping(name, net.UDPAddrFromAddrPort(at))
			return err == nil
		},
		cluster:    d.tags.ClusterID,
		rejections: make(map[nodeAt]*Conflict), disputes: make(map[nodeAt]*dispute),
	}
	sc.MemberlistConfig.Merge, sc.MemberlistConfig.Alive = d.gate, d.gate

	events := make(chan serf.Event, eventBuffer)
	sc.EventCh = events
	s, err := serf.Create(sc)
	if err != nil {
		return fmt.Errorf("discovery: %w", err)
	}
	ml.Store(s.Memberlist())
	d.serf, d.keyring = s, sc.MemberlistConfig.Keyring
	d.events = events
	return nil
}

// bindSockets opens the TCP and UDP sockets and returns the port they share.
func bindSockets(bind netip.AddrPort, log *libraryLog) (*memberlist.NetTransport, uint16, error) {
	attempts := 1
	if bind.Port() == 0 {
		attempts = bindAttempts
	}
	std := zap.NewStdLog(log.log)
	std.SetOutput(log)
	var failure error
	for range attempts {
		t, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{
			BindAddrs: []string{bind.Addr().String()}, BindPort: int(bind.Port()), Logger: std,
		})
		if err == nil {
			return t, uint16(t.GetAutoBindPort()), nil
		}
		failure = err
	}
	return nil, 0, fmt.Errorf("discovery: bind %s: %w", bind, failure)
}

// run owns every goroutine of the Discovery and ends when all have.
func (d *Discovery) run(ctx context.Context) {
	defer close(d.done)
	defer close(d.changes)
	drained := make(chan struct{})
	var pump, workers sync.WaitGroup
	pump.Go(func() { d.pumpEvents(drained) })
	workers.Go(func() { d.maintainMembers(ctx) })
	workers.Go(func() { d.joinSeeds(ctx) })
	workers.Go(func() { d.auditDisputes(ctx) })

	<-ctx.Done()
	d.lifeMu.Lock()
	d.ended = true
	d.lifeMu.Unlock()
	d.leaves.Wait() // memberlist panics if it is shut down in the middle of a leave
	// pumpEvents keeps running: Serf may be sending an event with its lock held, which Shutdown would wait for.
	if err := d.serf.Shutdown(); err != nil {
		d.log.Warn("gossip did not stop cleanly", zap.Error(err))
	}
	d.libraryLog.silence()
	workers.Wait()
	close(drained)
	pump.Wait()
}

// pumpEvents moves Serf's events into the unbounded queue, so that Serf never blocks, until drained is closed.
func (d *Discovery) pumpEvents(drained <-chan struct{}) {
	for {
		select {
		case e := <-d.events:
			d.queue.put(timedEvent{event: e, at: time.Now()})
		case <-drained:
			return
		}
	}
}

// maintainMembers rebuilds the member list after each event and at an interval. It is the list's only writer.
func (d *Discovery) maintainMembers(ctx context.Context) {
	r := newRoster()
	tick := time.NewTicker(d.timings.reconcile)
	defer tick.Stop()
	for {
		for _, a := range d.queue.take() {
			r.applyEvent(a.event, a.at)
		}
		members, foreign := r.listMembers(time.Now(), d.serf.Members(), d.Tags().ClusterID)
		d.gate.setLiveMembers(members)
		for at, err := range foreign {
			_ = d.gate.rejectNode(at, err)
		}
		if d.gate.isDisplaced() {
			// Rejecting the merge does not keep all members out, because replies to probes carry gossip too.
			members = slices.DeleteFunc(members, func(m Member) bool { return m.NodeID != d.gate.self.name })
		}
		d.publishMembers(members)
		select {
		case <-ctx.Done():
			return
		case <-d.queue.wake:
		case <-tick.C:
		}
	}
}

// publishMembers stores the list and sends it on Changes, if it or the conflicts have changed. It replaces a list that
// has not been received yet.
func (d *Discovery) publishMembers(members []Member) {
	conflicts := d.gate.conflicts()
	if old := d.latest.Load(); old != nil && slices.Equal(*old, members) && sameConflicts(d.announced, conflicts) {
		return
	}
	d.announced = conflicts
	d.latest.Store(&members)
	d.seeds.retry() // a name that did not resolve may belong to a node that just arrived
	select {
	case <-d.changes:
	default:
	}
	d.changes <- slices.Clone(members) // never blocks: the channel is empty, and there is no other sender
}

// sameConflicts compares two lists of conflicts, ignoring their times.
func sameConflicts(a, b []Conflict) bool {
	return slices.EqualFunc(a, b, func(x, y Conflict) bool {
		return x.NodeID == y.NodeID && x.Addr == y.Addr && x.Other == y.Other && x.Reason == y.Reason
	})
}

// auditDisputes probes the disputed addresses at an interval, so that Conflicts stays current.
func (d *Discovery) auditDisputes(ctx context.Context) {
	tick := time.NewTicker(d.timings.audit)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			d.gate.recheckDisputes(ctx)
		}
	}
}

// Addr returns the advertised gossip address.
func (d *Discovery) Addr() netip.AddrPort {
	return d.addr
}

// Members returns the latest list, sorted by node id, this node among them. The caller may keep it.
func (d *Discovery) Members() []Member {
	if latest := d.latest.Load(); latest != nil {
		return slices.Clone(*latest)
	}
	return nil
}

// Changes returns the channel of member lists; see the package comment. It has one receiver. A list also
// comes when Conflicts has changed. It is closed when the Discovery has ended.
func (d *Discovery) Changes() <-chan []Member {
	return d.changes
}

// Conflicts returns the problems that an operator must resolve, sorted by node ID: live nodes that share an ID, for as
// long as they do, and recently rejected nodes.
func (d *Discovery) Conflicts() []Conflict {
	return d.gate.conflicts()
}

// Twin reports whether this node has a duplicate node ID: its join was rejected because another live node has the ID,
// and it had never been admitted before. Conflict.Other is the other node's address. The result stays true even if the
// other node stops, because the ID belongs to that node.
func (d *Discovery) Twin() (Conflict, bool) {
	if c := d.duplicate.Load(); c != nil {
		return *c, true
	}
	return Conflict{}, false
}

// SetTags changes this node's tags and waits until they have been broadcast. change is called once, with a copy, and
// must not alter NodeID. On ErrTagsTooLong, ErrConfig or ErrStopped nothing has changed. After any other error the new
// tags are set, and spread with the next full exchange.
func (d *Discovery) SetTags(change func(*Tags)) error {
	d.tagsMu.Lock()
	defer d.tagsMu.Unlock()
	tags := d.tags
	change(&tags)
	if tags.NodeID != d.tags.NodeID {
		return fmt.Errorf("%w: the node id cannot change from %q to %q",
			ErrConfig, d.tags.NodeID, tags.NodeID)
	}
	encoded, err := tags.encode()
	if err != nil {
		return err
	}
	if d.serf.State() != serf.SerfAlive {
		return ErrStopped
	}
	d.tags = tags
	d.gate.setCluster(tags.ClusterID)
	if err := d.serf.SetTags(encoded); err != nil {
		return fmt.Errorf("discovery: tags are set but not yet broadcast: %w", err)
	}
	return nil
}

// Tags returns this node's current tags.
func (d *Discovery) Tags() Tags {
	d.tagsMu.Lock()
	defer d.tagsMu.Unlock()
	return d.tags
}

// Leave announces this node's departure, so that the others see Left instead of Failed. It waits until that has been
// broadcast or ctx ends. Afterwards only Members works, and Shutdown must follow. A second Leave, or a Leave after the
// shutdown, returns ErrStopped.
func (d *Discovery) Leave(ctx context.Context) error {
	left := make(chan error, 1)
	d.lifeMu.Lock()
	if d.leaving || d.ended {
		d.lifeMu.Unlock()
		return ErrStopped
	}
	d.leaving = true
	// Serf's leave always returns, after two broadcast timeouts and the leave delay at the latest.
	d.leaves.Go(func() {
		d.joinMu.Lock()
		defer d.joinMu.Unlock()
		left <- d.serf.Leave()
	})
	d.lifeMu.Unlock()
	select {
	case err := <-left:
		if err != nil {
			return fmt.Errorf("discovery: leave: %w", err)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("discovery: leave: %w", context.Cause(ctx))
	}
}

// isStopping reports whether this node has begun to leave or to shut down.
func (d *Discovery) isStopping() bool {
	d.lifeMu.Lock()
	defer d.lifeMu.Unlock()
	return d.leaving || d.ended
}

// Shutdown stops gossip and waits for its goroutines, including a Leave in progress. Without an earlier Leave, the
// others see this node fail. It may be called more than once.
func (d *Discovery) Shutdown() {
	d.stop()
	<-d.done
}
