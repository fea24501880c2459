package controller

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/placement"
)

// copiesChange is the result of comparing the nodes' --copies with the cluster's.
type copiesChange struct {
	// adopt: every member has this node's setting, and the cluster can change to it.
	adopt bool
	// disputed: some member has another setting than the cluster.
	disputed bool
	// waits says why the cluster cannot change to the setting that every member has.
	waits string
}

// reviewCopies decides whether the cluster takes this node's --copies.
func (p *placer) reviewCopies(layout *cluster.Layout, s *cluster.Survey) copiesChange {
	settings := p.view.CopiesSettings()
	desired := layout.Desired(replication.Metadata)
	wanted := p.cfg.Copies
	if wanted == layout.Copies || len(settings[wanted]) < len(desired.Voters)+len(desired.Followers) {
		delete(settings, layout.Copies)
		return copiesChange{disputed: len(settings) > 0}
	}
	// No engine runs during a restore, so nothing can be checked.
	if fewer := wanted != 0 && (layout.Copies == 0 || wanted < layout.Copies); !fewer || p.view.Restoring() {
		return copiesChange{adopt: true}
	}
	change := copiesChange{adopt: true}
	for _, group := range layout.Groups {
		switch load, known := s.Load(group); {
		case load.Replicas > wanted:
			return copiesChange{waits: fmt.Sprintf("the change to --copies %d is waiting: stream %s has num_replicas %d; "+
				"lower that, or return to --copies %s",
				wanted, load.Stream, load.Replicas, config.DescribeCopies(layout.Copies))}
		case !known && layout.Placement(group).State != placement.New:
			change = copiesChange{waits: p.view.PlacementNotes().Copies}
		}
	}
	return change
}

// adoptCopies records this node's --copies as the cluster's.
func (p *placer) adoptCopies(ctx context.Context, layout *cluster.Layout, row replication.ClusterRow, version uint64) error {
	row.Copies = p.cfg.Copies
	if err := p.writePlaced(ctx, layout, row, version); err != nil {
		return err
	}
	p.log.Info("all nodes agree on --copies; it now applies", zap.String("copies", config.DescribeCopies(row.Copies)))
	return nil
}

// highDiskUse is the mean disk use above which the cluster can no longer even out its copies.
const highDiskUse = 0.8

// diskNote warns if the nodes that are meant to stay are low on disk space on average.
func diskNote(layout *cluster.Layout, nodes []membership.Node, s *cluster.Survey) string {
	sum, count := 0.0, 0
	for i := range nodes {
		if disk := s.Disk(nodes[i].ID); disk != (placement.Disk{}) && !nodes[i].Stopping && !nodes[i].Leaving {
			sum += disk.Use()
			count++
		}
	}
	if layout.Copies == 0 || sum <= highDiskUse*float64(count) {
		return ""
	}
	return fmt.Sprintf("the nodes' disks are over %.0f%% full on average; add nodes or disk space", 100*highDiskUse)
}

func (p *placer) writeNotes(ctx context.Context, notes cluster.PlacementNotes) error {
	old, at, err := replication.Row[cluster.PlacementNotes](p.view.Host.Meta(), cluster.PlacementNotesKey)
	if err != nil || old == notes {
		return err
	}
	b := &batch{}
	b.put(cluster.PlacementNotesKey, at.Version, notes)
	return b.commit(ctx, p.view.Meta)
}

// noteInterval is how often a node compares the members' settings of --copies.
const noteInterval = time.Second

// logCopiesNote logs, on every node, that the nodes disagree on --copies or that a change of it waits.
func (p *placer) logCopiesNote() {
	if time.Since(p.noteChecked) < noteInterval {
		return
	}
	note := p.view.CopiesNote()
	if note != p.note && note != "" {
		p.log.Warn("--copies is not in effect", zap.String("reason", note))
	}
	p.note, p.noteChecked = note, time.Now()
}
