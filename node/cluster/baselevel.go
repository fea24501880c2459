package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// This build writes the formats of replication.BaseLevel without checking the cluster's level. A node of an earlier release
// would exit at the first such entry, and never start again. A cluster below that level therefore serves nothing until its
// level has risen, and a node of this build does not run beside an earlier release in it.

// ReleaseProbe is a payload of CallIdentity, to which this build replies with ReleaseReply. Release 0.9.0 echoes the probe,
// and earlier releases reply with their incarnation.
const ReleaseProbe = "release?"

// ReleaseReply returns the reply of the builds that have this build's replication.BaseLevel.
func ReleaseReply() string { return fmt.Sprint("base level ", replication.BaseLevel) }

// Outdated reports whether the cluster's level is unknown or below replication.BaseLevel.
func (v *View) Outdated() bool { return v.Level() < replication.BaseLevel }

// DescribeOutdated explains what an outdated cluster waits for.
func (v *View) DescribeOutdated() string {
	desired, _ := v.Desired()
	missing := slices.DeleteFunc(slices.Concat(desired.Voters, desired.Followers), func(id string) bool {
		node, _, _ := replication.Row[replication.NodeRow](v.Host.Meta(), replication.NodeKey(id)) // zero if unreadable
		return node.Feature >= replication.BaseLevel || id == v.cfg.NodeID
	})
	text := "the data is of an earlier release, and is served once every node has started with this release"
	if len(missing) == 0 {
		return text
	}
	slices.Sort(missing)
	return fmt.Sprintf("%s; waiting for %s (if a node is lost, remove it, as in `holdfast cluster remove %s`)",
		text, strings.Join(missing, ", "), missing[0])
}

// CheckStoredPeers fails if the data directory belongs to an outdated cluster in which an earlier release runs. It asks the
// nodes at their stored addresses, over a transport with the given security settings, and writes nothing.
func CheckStoredPeers(ctx context.Context, cfg *config.Settings, secured transport.Config) error {
	stored, _ := cfg.StoredIdentity() // replication.Open handles an unreadable one
	if stored.Cluster == "" {
		return nil
	}
	if replication.ReadCluster(cfg.FileSystem(), cfg.DataDir, stored.Cluster).Feature >= replication.BaseLevel {
		return nil
	}
	level := replication.StoredLevel(cfg.FileSystem(), cfg.DataDir) // this reads the whole log, so it comes second
	if level == 0 || level >= replication.BaseLevel {
		return nil
	}
	nodes := replication.StoredNodes(cfg.FileSystem(), cfg.DataDir)
	addresses := make(map[string]string)
	for id := range nodes {
		addresses[id] = nodes[id].Raft
	}
	maps.Copy(addresses, cfg.FixedPeers)
	delete(addresses, cfg.NodeID)
	secured.NodeID = cfg.NodeID
	secured.ClusterID = func() string { return stored.Cluster }
	secured.Listen = "127.0.0.1:0" // it only makes calls
	secured.Resolve = func(id string) (string, bool) { return addresses[id], addresses[id] != "" }
	t, err := transport.New(secured)
	if err != nil {
		return err
	}
	go t.Run(ctx) //nolint:errcheck // it fails only after Close, which also waits for it
	return errors.Join(checkReleases(ctx, t, slices.Collect(maps.Keys(addresses)), level), t.Close())
}

// CheckPeers is CheckStoredPeers for a running node. It finds a peer that has started later or has a new address, and
// the peers of a node that has just joined.
func (v *View) CheckPeers(ctx context.Context) error {
	level := v.Level()
	if level == 0 || level >= replication.BaseLevel {
		return nil
	}
	peers := v.Configured()
	delete(peers, v.cfg.NodeID)
	err := checkReleases(ctx, v.Host.Transport(), slices.Collect(maps.Keys(peers)), level)
	if err == nil {
		return nil
	}
	// A replica that is still replaying the log has an earlier level than its cluster.
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	if caughtUp := v.ReadIndex(ctx, replication.Metadata) == nil; !caughtUp || !v.Outdated() {
		return nil
	}
	return err
}

// checkReleases fails if one of the nodes runs an earlier release. It ignores the nodes that do not reply.
func checkReleases(ctx context.Context, t *transport.Transport, ids []string, level int) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	var calls errgroup.Group
	for _, id := range ids {
		calls.Go(func() error {
			reply, err := t.Call(ctx, id, replication.Metadata, CallIdentity, []byte(ReleaseProbe))
			if err == nil && string(reply) != ReleaseReply() {
				return config.NewError("--data-dir",
					fmt.Sprintf("its cluster is at feature level %d and node %s runs an earlier release, but a rolling "+
						"upgrade needs level %d", level, id, replication.BaseLevel),
					"stop every node and then start them all with this release, or first upgrade every node to 0.9.0 "+
						"without --max-feature-level")
			}
			return nil
		})
	}
	return calls.Wait()
}
