package discovery

import (
	"context"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/memberlist"
)

// ForeignSeed returns the error of the latest join if it reached another cluster at one of seeds (host:port), and
// nil otherwise. Unlike Conflicts, it ignores nodes that contacted this one, so an error means that a seed is wrong.
//
// It also ignores one of members, which are node IDs, that has bootstrapped a cluster alone. That node has lost its data.
func (d *Discovery) ForeignSeed(ctx context.Context, seeds, members []string) error {
	latest := d.seeds.latest.Load()
	if latest == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, d.timings.dial)
	defer cancel()
	for _, f := range *latest {
		text := f.err.Error() // memberlist returns only that
		isLone := func(id string) bool { return strings.Contains(text, describeLoneNode(id)) }
		if !strings.Contains(text, ErrOtherCluster.Error()) || slices.ContainsFunc(members, isLone) {
			continue
		}
		for _, seed := range seeds {
			host, port, _ := net.SplitHostPort(seed)
			if port != strconv.Itoa(int(f.addr.Port())) {
				continue
			}
			if ips, _ := d.resolveHost(ctx, host); slices.Contains(ips, f.addr.Addr()) {
				return f.err
			}
		}
	}
	return nil
}

func describeLoneNode(id string) string { return "node " + id + " has started a cluster of its own" }

// countMembers returns how many of nodes belong to a cluster. Before its bootstrap, a node admits those of any cluster.
func countMembers(nodes []*memberlist.Node, clusterID string) (count int) {
	for _, n := range nodes {
		if tags, err := decodeMeta(n.Name, n.Meta); err == nil && tags.ClusterID == clusterID {
			count++
		}
	}
	return count
}
