package discovery

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/serf/serf"
	"go.uber.org/zap"
)

// seeds holds the addresses to try.
type seeds struct {
	addrs []string // never modified
	wake  chan struct{}

	// latest holds the failures of the latest round of joins; nil before the first round has ended.
	latest atomic.Pointer[[]seedFailure]
}

func newSeeds(addrs []string) *seeds {
	return &seeds{addrs: slices.Clone(addrs), wake: make(chan struct{}, 1)}
}

// retry starts the next round of joins without waiting for its pause to end.
func (s *seeds) retry() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Invite contacts a node that has no seeds, so that it learns of the members.
func (d *Discovery) Invite(addr string) error {
	_, err := d.joinNow([]string{addr})
	return err
}

// joinNow tries the addresses once. It holds joinMu so that Leave waits: Serf announces a join when it completes, and
// an announcement after the leave would undo the leave.
func (d *Discovery) joinNow(addrs []string) (int, error) {
	d.joinMu.Lock()
	defer d.joinMu.Unlock()
	if d.isStopping() || d.serf.State() != serf.SerfAlive {
		return 0, ErrStopped
	}
	n, err := d.serf.Join(addrs, true)
	if err != nil {
		d.recordOwnIDConflict()
		return n, fmt.Errorf("discovery: join: %w", err)
	}
	return n, nil
}

// recordOwnIDConflict records whether a failed join showed that another live node has this node's id.
func (d *Discovery) recordOwnIDConflict() {
	if c, ok := d.gate.ownIDConflict(); ok {
		d.duplicate.CompareAndSwap(nil, &c)
	}
}

// joinSeeds tries the seeds, with growing pauses, at the start and while mustJoin is true.
func (d *Discovery) joinSeeds(ctx context.Context) {
	pause := d.timings.firstRetry
	failures := 0
	for first := true; ; first = false {
		wait := d.timings.maxRetry
		if first || d.mustJoin() {
			if d.joinRound(ctx) && ctx.Err() == nil && d.isAlone() {
				failures++
				d.reportJoin(failures)
			} else {
				failures = 0
			}
			// Jitter keeps nodes that started together from always retrying at the same moment.
			wait = pause/2 + rand.N(pause) //nolint:gosec // Jitter, not a secret.
			pause = min(2*pause, d.timings.maxRetry)
		} else {
			pause, failures = d.timings.firstRetry, 0
		}
		select {
		case <-ctx.Done():
			return
		case <-d.seeds.wake:
			pause = d.timings.firstRetry
		case <-time.After(wait):
		}
	}
}

// mustJoin reports whether the seeds should be tried: while this node is alone, while the others have an old address
// for it, and while Config.Incomplete is true.
func (d *Discovery) mustJoin() bool {
	return !d.isStopping() && (d.gate.hasMoved() || d.isAlone() || (d.incomplete != nil && d.incomplete()))
}

func (d *Discovery) isAlone() bool {
	return !slices.ContainsFunc(d.serf.Members(), func(m serf.Member) bool {
		return m.Name != d.gate.self.name && m.Status == serf.StatusAlive
	})
}

// joinRound resolves the seeds and contacts every address at which no live member is known. It reports whether any
// failed. Seeds are tried concurrently, because one that drops packets takes the whole dial timeout.
func (d *Discovery) joinRound(ctx context.Context) (failed bool) {
	addrs, failures := d.resolveSeeds(ctx)
	live := d.liveAddrs()
	if d.gate.hasMoved() { // the members are the ones that need the new address
		addrs = append(addrs, live...)
	} else {
		addrs = slices.DeleteFunc(addrs, func(a netip.AddrPort) bool { return slices.Contains(live, a) })
	}
	slices.SortFunc(addrs, netip.AddrPort.Compare)
	addrs = slices.DeleteFunc(slices.Compact(addrs), d.isSelf)

	results := make(chan seedFailure, len(addrs))
	for _, addr := range addrs {
		// A dial cannot be interrupted. Shutdown does not wait for it; it ends with its timeout.
		go func() {
			_, err := d.serf.Memberlist().Join([]string{addr.String()})
			results <- seedFailure{addr: addr, err: err}
		}()
	}
	announced := false
	for range addrs {
		select {
		case <-ctx.Done():
			return false
		case r := <-results:
			if r.err == nil && !announced { // only a join through Serf undoes an earlier leave
				_, r.err = d.joinNow([]string{r.addr.String()})
				announced = r.err == nil
			}
			if r.err != nil {
				d.recordOwnIDConflict()
				failures = append(failures, r)
			}
		}
	}
	d.seeds.latest.Store(&failures)
	return len(failures) > 0
}

// liveAddrs returns the gossip addresses of the live members.
func (d *Discovery) liveAddrs() []netip.AddrPort {
	var addrs []netip.AddrPort
	for _, m := range d.Members() {
		if m.Status == Alive {
			addrs = append(addrs, m.Addr)
		}
	}
	return addrs
}

// reportJoin logs the first failure in a row and then each that doubles the count.
func (d *Discovery) reportJoin(failures int) {
	if failures&(failures-1) != 0 { // not a power of two
		return
	}
	level := zap.WarnLevel
	if d.libraryLog.isRestarting(d.libraryLog.self) { // nodes that start together, or stop together, miss each other
		level = zap.InfoLevel
	}
	d.log.Log(level, "cannot join any other node yet; retrying",
		zap.Int("attempts", failures), zap.Strings("reasons", d.Unreached()))
}
