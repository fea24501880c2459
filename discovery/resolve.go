package discovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// This file resolves the seeds to addresses, and describes those that could not be joined for the operator.

// A seedFailure is a seed name that did not resolve, or a seed address that could not be joined.
type seedFailure struct {
	name string         // set if the name did not resolve
	addr netip.AddrPort // set otherwise
	err  error
}

// Unreached describes, one phrase each, the seeds that this node has not been able to contact: names that do not
// resolve, and addresses that did not let it in and at which no live member is known. It is empty only once all
// seeds were contacted. It stays current while Config.Incomplete reports true.
func (d *Discovery) Unreached() []string {
	out, silent := d.unreachedSeeds()
	if len(silent) > 0 {
		slices.Sort(silent)
		out = append(out, "no answer from "+strings.Join(silent, ", "))
	}
	slices.Sort(out)
	return out
}

// ReachedAllBut reports whether every seed was contacted, except for at most limit addresses that do not answer.
func (d *Discovery) ReachedAllBut(limit int) bool {
	problems, silent := d.unreachedSeeds()
	return len(problems) == 0 && len(silent) <= limit
}

// unreachedSeeds returns the addresses that do not reply in silent, and a phrase for each other problem in problems.
func (d *Discovery) unreachedSeeds() (problems, silent []string) {
	latest := d.seeds.latest.Load()
	if latest == nil {
		if seeds := d.seeds.addrs; len(seeds) > 0 {
			return []string{"contacting " + strings.Join(seeds, ", ")}, nil
		}
		return nil, nil
	}
	live := d.liveAddrs()
	for _, f := range *latest {
		switch text := f.err.Error(); {
		case f.name != "":
			problems = append(problems, "the name "+f.name+" does not resolve")
		case slices.Contains(live, f.addr):
		case strings.Contains(text, "dial tcp") || strings.Contains(text, "i/o timeout"): // memberlist returns text
			silent = append(silent, f.addr.String())
		default:
			_, reason, _ := strings.Cut(text, f.addr.String()+": ")
			problems = append(problems, fmt.Sprintf("cannot join %s (%s)", f.addr, strings.TrimSpace(reason)))
		}
	}
	return problems, silent
}

// resolveSeeds returns the current addresses of the seeds, and the names that have none.
func (d *Discovery) resolveSeeds(ctx context.Context) (addrs []netip.AddrPort, failures []seedFailure) {
	ctx, cancel := context.WithTimeout(ctx, d.timings.dial)
	defer cancel()
	var mu sync.Mutex
	var lookups sync.WaitGroup
	for _, seed := range d.seeds.addrs {
		host, portText, _ := net.SplitHostPort(seed) // validated by validateSeeds
		port, _ := strconv.ParseUint(portText, 10, 16)
		lookups.Go(func() {
			ips, err := d.resolveHost(ctx, host)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failures = append(failures, seedFailure{name: host, err: err})
			}
			for _, ip := range ips {
				addrs = append(addrs, netip.AddrPortFrom(ip, uint16(port)))
			}
		})
	}
	lookups.Wait()
	return addrs, failures
}

// resolveHost returns the addresses of a seed's host at which a node of this cluster could listen.
func (d *Discovery) resolveHost(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip.Unmap()}, nil
	}
	lookup := d.lookupHost
	if lookup == nil {
		lookup = func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		}
	}
	ips, err := lookup(ctx, host)
	if err != nil {
		return nil, err
	}
	if len(ips) == 0 {
		return nil, errors.New("no addresses")
	}
	return usableAddrs(ips, d.addr.Addr()), nil
}

// usableAddrs narrows the addresses of a name to those that a peer of the node at own would listen on, so that the
// others do not count as seeds that never answer. A dual-stack host listens on one family, presumably the same as
// this node. A name that resolves to loopback, as a host's own name often does, means this host.
func usableAddrs(ips []netip.Addr, own netip.Addr) []netip.Addr {
	var same, other []netip.Addr
	for _, ip := range ips {
		ip = ip.Unmap()
		switch {
		case ip.IsLoopback() && !own.IsLoopback():
			same = append(same, own)
		case ip.Is4() == own.Is4():
			same = append(same, ip)
		default:
			other = append(other, ip)
		}
	}
	if len(same) == 0 {
		same = other
	}
	return same[:min(len(same), MaxSeeds)]
}

// isSelf reports whether addr is one at which this node receives gossip. Another interface of a node that listens
// on all of them is not recognized; the node then joins itself, which does no harm.
func (d *Discovery) isSelf(addr netip.AddrPort) bool {
	return addr == d.addr || addr == d.bound
}

// preferIPv4 picks the address of a name that net.Listen would pick, so that all of a node's listeners agree.
func preferIPv4(ips []netip.Addr) netip.Addr {
	first := slices.IndexFunc(ips, func(ip netip.Addr) bool { return ip.Unmap().Is4() })
	return ips[max(first, 0)].Unmap()
}
