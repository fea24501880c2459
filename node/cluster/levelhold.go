package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication"
)

// This file has the parts of the feature level that concern a return to the previous release.

const upgradeRemedy = "upgrade every node, or remove the old ones"

// cachedHold is a result of LevelHold. Engines check levels often, and an operator may hold a level for days.
type cachedHold struct {
	text  string
	stale <-chan struct{} // closed when the metadata group changes
}

// LevelHold names the members that keep the feature level from rising, and the remedy. It returns "" if the cluster has the
// highest level of this build, or is about to reach it.
func (v *View) LevelHold() string {
	changed := v.Meta.Changed()
	if c := v.hold.Load(); c != nil && c.stale == changed {
		return c.text
	}
	text := v.describeHold()
	v.hold.Store(&cachedHold{text: text, stale: changed})
	return text
}

func (v *View) describeHold() string {
	level := v.Level()
	desired, _ := v.Desired()
	var held, old, causes []string
	for _, id := range slices.Sorted(slices.Values(slices.Concat(desired.Voters, desired.Followers))) {
		node, at, err := replication.Row[replication.NodeRow](v.Host.Meta(), replication.NodeKey(id))
		switch {
		case err != nil || at.Version == 0 || max(1, node.Feature) > level:
		case node.Held:
			held = append(held, id)
		case level < replication.FeatureLevel:
			old = append(old, id)
		}
	}
	if len(old) > 0 {
		causes = append(causes, fmt.Sprintf("an earlier release runs on %s (%s)", strings.Join(old, ", "), upgradeRemedy))
	}
	if len(held) > 0 {
		causes = append(causes, fmt.Sprintf("--max-feature-level holds it on %s (to complete the upgrade, restart each "+
			"node without that flag and HOLDFAST_MAX_FEATURE_LEVEL)", strings.Join(held, ", ")))
	}
	return strings.Join(causes, ", and ")
}

// LevelNotes reports what keeps the feature level from rising, if anything does.
func (v *View) LevelNotes() []string {
	hold := v.LevelHold()
	if hold == "" {
		return nil
	}
	return []string{fmt.Sprintf("newer features are off, because the feature level stays at %d: %s", v.Level(), hold)}
}

// flushRetry is the pause after a failed flush of the level, as on a full disk.
const flushRetry = 5 * time.Second

// flushLevel flushes the metadata group whenever the cluster's row has changed, until ctx ends. A starting node reads the
// level from the flushed state. Without the flush, an earlier release would miss the new level, replay entries that it does
// not know, and report a failed disk.
func (v *View) flushLevel(ctx context.Context) {
	for {
		changed := v.Meta.Changed()
		var retry <-chan time.Time
		store := v.Host.Group(replication.Metadata).Reader()
		if row, ok := v.Meta.Get(replication.ClusterKey); ok && store.DurableApplied() < row.Version {
			if err := store.Flush(); err != nil {
				v.log.Debug("the feature level is not flushed yet", zap.Error(err))
				changed, retry = nil, time.After(flushRetry)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-retry:
		}
	}
}
