package controller

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A placer runs placement.Place on the metadata leader, and writes its results. Only the goroutine of Run uses it.
type placer struct {
	cfg   *config.Settings
	log   *zap.Logger
	view  *cluster.View
	rules placement.Settings

	previous placement.Result
	// note is the last View.CopiesNote that was logged.
	note        string
	noteChecked time.Time
}

func newPlacer(cfg *config.Settings, view *cluster.View) *placer {
	return &placer{cfg: cfg, log: cfg.Logger, view: view, rules: cfg.PlacementRules()}
}

// reset forgets the waiting times of an earlier term.
func (p *placer) reset() { p.previous = placement.Result{} }

// A batch is one conditional write of the metadata group.
type batch struct {
	conds  []record.MetaCond
	writes []record.MetaWrite
	err    error
}

// put replaces the given version of a row, or deletes it if value is nil.
func (b *batch) put(key string, version uint64, value any) {
	write := record.MetaWrite{Key: key}
	if value != nil {
		var err error
		write.Value, err = json.Marshal(value)
		b.err = errors.Join(b.err, err)
	}
	b.conds = append(b.conds, record.MetaCond{Key: key, Version: version})
	b.writes = append(b.writes, write)
}

func (b *batch) commit(ctx context.Context, meta *cluster.Meta) error {
	if b.err != nil || len(b.writes) == 0 {
		return b.err
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
	defer cancel()
	return meta.Write(ctx, b.conds, b.writes)
}

// runRound adopts a changed --copies, or else places the groups. A conflict is not an error: the next round sees the
// newer rows.
func (p *placer) runRound(ctx context.Context, nodes []membership.Node, s *cluster.Survey) error {
	if p.view.Outdated() || !p.isNeeded() {
		return nil
	}
	row, at, err := replication.Row[replication.ClusterRow](p.view.Host.Meta(), replication.ClusterKey)
	if err != nil {
		return err
	}
	layout := p.view.Layout()
	if len(layout.Desired(replication.Metadata).Voters) == 0 {
		return nil
	}
	change := p.reviewCopies(layout, s)
	switch {
	case change.adopt:
		err = p.adoptCopies(ctx, layout, row, at.Version)
	case !layout.Placed && layout.Wanted > 1 && !p.view.Restoring():
		err = p.writePlaced(ctx, layout, row, at.Version)
	case layout.Placed && (!p.view.Restoring() || row.Copies == p.cfg.Copies):
		// A restored cluster first needs its number of copies. Otherwise every node would receive every group.
		in := p.observeCluster(layout, nodes, s)
		in.LastGroup, in.RepairOnly = row.LastGroup, change.disputed || p.view.Restoring()
		in.MinGroups, in.SpreadByRate = max(row.Groups, layout.Wanted), layout.Wanted > 1
		err = p.placeGroups(ctx, layout, &in, at.Version)
	}
	if err == nil {
		err = p.writeNotes(ctx, cluster.PlacementNotes{Copies: change.waits, Disks: diskNote(layout, nodes, s)})
	}
	if errors.Is(err, record.ErrConflict) {
		return nil
	}
	return err
}

// isNeeded reports whether the cluster has or wants placement rows, or has notes to remove.
func (p *placer) isNeeded() bool {
	layout := p.view.Layout()
	return p.cfg.Copies != 0 || layout.Placed || layout.Wanted > 1 || p.view.PlacementNotes() != cluster.PlacementNotes{}
}

// writePlaced writes the cluster row. The first time, it also writes a row for each group that describes it as it is.
func (p *placer) writePlaced(ctx context.Context, layout *cluster.Layout, row replication.ClusterRow, version uint64) error {
	b := &batch{}
	if row.LastGroup == 0 {
		for _, group := range layout.Groups {
			b.put(replication.PlacementKey(group), 0, layout.Placement(group))
		}
		row.LastGroup = slices.Max(layout.Groups)
	}
	b.put(replication.ClusterKey, version, row)
	return b.commit(ctx, p.view.Meta)
}

// placeGroups writes the rows that Place changes, and then starts its stream moves. clusterVersion is that of the cluster
// row on which the input depends.
func (p *placer) placeGroups(
	ctx context.Context, layout *cluster.Layout, in *placement.Cluster, clusterVersion uint64,
) error {
	out := placement.Place(p.rules, *in, p.previous.Memory)
	p.previous = out
	b := &batch{conds: []record.MetaCond{{Key: replication.ClusterKey, Version: clusterVersion}}}
	if out.LastGroup != in.LastGroup {
		row := p.view.ClusterRow()
		row.LastGroup = out.LastGroup
		b.put(replication.ClusterKey, clusterVersion, row)
	}
	retired := slices.Clone(layout.Groups)
	for _, row := range out.Rows {
		retired = slices.DeleteFunc(retired, func(group uint32) bool { return group == row.Group })
		if !row.Equal(layout.Placement(row.Group)) {
			b.put(replication.PlacementKey(row.Group), layout.Version(row.Group), row)
		}
	}
	for _, group := range retired {
		b.put(replication.PlacementKey(group), layout.Version(group), nil)
	}
	p.dropRetiredGroupRows(b, layout)
	if err := b.commit(ctx, p.view.Meta); err != nil {
		return err
	}
	waitLevel := zap.WarnLevel
	if slices.ContainsFunc(out.Rows, func(row placement.Row) bool { return len(row.Moves) > 0 }) {
		waitLevel = zap.InfoLevel // it may only be waiting for its turn
	}
	for _, row := range out.Rows {
		if before := layout.Placement(row.Group); !row.Equal(before) {
			p.logChange(before, row, waitLevel)
		}
	}
	for _, group := range retired {
		p.log.Info("retired a group", zap.Uint32("group", group),
			zap.String("was", string(layout.Placement(group).State)))
	}
	p.startStreamMoves(ctx, &out, in)
	return nil
}

// dropRetiredGroupRows deletes what the leaders of retired groups have registered. A leader may write its row once more
// after the group's retirement.
func (p *placer) dropRetiredGroupRows(b *batch, layout *cluster.Layout) {
	p.view.Meta.Scan(replication.GroupPrefix, func(r record.MetaRow) bool {
		var row struct {
			Group uint32 `json:"group"`
		}
		if json.Unmarshal(r.Value, &row) == nil && layout.Retired(row.Group) && !p.view.Restoring() {
			b.put(r.Key, r.Version, nil)
		}
		return true
	})
}

func (p *placer) logChange(before, after placement.Row, waitLevel zapcore.Level) {
	log := p.log.With(zap.Uint32("group", after.Group))
	votersChanged := !slices.Equal(before.Voters, after.Voters) && (!before.Uniform || !after.Uniform)
	if before.State != after.State || votersChanged {
		log.Info("placement", zap.String("state", string(after.State)), zap.Strings("voters", after.Voters))
	}
	for _, m := range after.Moves {
		if !slices.ContainsFunc(before.Moves, func(o placement.Move) bool { return o.To == m.To }) {
			log.Info("copying a replica", zap.String("from", m.From), zap.String("to", m.To), zap.Bool("repair", m.Repair))
		}
	}
	if after.Waiting != "" && after.Waiting != before.Waiting {
		log.Log(waitLevel, "placement is waiting", zap.String("reason", after.Waiting))
	}
}

// startMoveTimeout bounds the wait for a source to begin a stream move. Place asks again if it did not.
const startMoveTimeout = 3 * time.Second

func (p *placer) startStreamMoves(ctx context.Context, out *placement.Result, in *placement.Cluster) {
	ctx, cancel := context.WithTimeout(ctx, startMoveTimeout)
	defer cancel()
	var calls sync.WaitGroup
	defer calls.Wait()
	for _, m := range out.StreamMoves {
		req := &record.MoveRequest{From: m.From, To: m.To, Empty: m.All, MaxBytes: uint64(m.MaxBytes)}
		if !m.All {
			i := slices.IndexFunc(in.Groups, func(g placement.Group) bool { return g.Row.Group == m.To })
			target := in.Groups[i].Load
			req.Shed, req.Rest = record.Load{Bytes: uint64(m.Bytes), Rate: m.Rate}, int64(p.rules.Rest)
			req.Target = record.Load{Bytes: uint64(target.Bytes), Rate: target.Rate}
		}
		calls.Go(func() {
			if _, err := p.view.StartMove(ctx, req); err != nil && !errors.Is(err, cluster.ErrNothingToMove) {
				p.log.Info("a stream move did not start; it is tried again later",
					zap.Uint32("from", m.From), zap.Uint32("to", m.To), zap.Error(err))
			}
		})
	}
}
