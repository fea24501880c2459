package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/datadir"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// MaxParts bounds Part.Of: it is the supported size of a cluster.
const MaxParts = 64

// A Part is the share of one node in a restore onto several. The zero value is the whole backup.
type Part struct {
	// Number is from 1 to Of. Part 1 has the metadata group.
	Number int `json:"number"`
	Of     int `json:"of"`
}

// String returns the part as --part takes it.
func (p Part) String() string { return fmt.Sprintf("%d/%d", p.Number, p.Of) }

// Check returns a *config.Error unless p is a part or zero.
func (p Part) Check() error {
	inRange := 1 <= p.Number && p.Number <= p.Of && p.Of <= MaxParts
	if p == (Part{}) || inRange {
		return nil
	}
	return config.NewError("--part", "is "+p.String(), fmt.Sprintf("give K/N with K from 1 to N, and N up to %d", MaxParts))
}

// Has reports whether a group of the archive belongs to the part. The stream groups are dealt out in turn.
func (p Part) Has(group uint32) bool {
	return p == (Part{}) || int(max(group, 1)-1)%p.Of == p.Number-1
}

// partFile is the file in replication.PartDir that describes a part other than the first. Its value is a pendingPart.
const partFile = "PART"

// A pendingPart is a part that its cluster has not taken over yet.
type pendingPart struct {
	Part
	Backup string   `json:"backup"`
	Groups []uint32 `json:"groups"`
}

// backupID returns a text that differs between any two backups.
func backupID(m *archive.Manifest) string {
	return fmt.Sprintf("cluster %s at %s", m.Cluster, m.Created.UTC().Format(time.RFC3339Nano))
}

func writePendingPart(dir string, part Part, m *archive.Manifest) error {
	pending := pendingPart{Part: part, Backup: backupID(m)}
	for group := uint32(1); int(group) < len(m.Groups); group++ {
		if part.Has(group) {
			pending.Groups = append(pending.Groups, group)
		}
	}
	dir = filepath.Join(dir, replication.PartDir)
	f, err := os.OpenFile(filepath.Join(dir, partFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(f).Encode(pending), f.Sync(), f.Close(), datadir.Sync(dir))
}

// A Joiner adds this node's part of a backup to the cluster of part 1.
type Joiner struct {
	cfg  *config.Settings
	view *cluster.View
	dir  string
	part pendingPart
}

// NewJoiner returns nil if the data directory holds no part that waits for its cluster.
func NewJoiner(cfg *config.Settings, view *cluster.View) (*Joiner, error) {
	j := &Joiner{cfg: cfg, view: view, dir: filepath.Join(cfg.DataDir, replication.PartDir)}
	f, err := cfg.FileSystem().Open(filepath.Join(j.dir, partFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil //nolint:nilnil // the usual case
	}
	if err == nil {
		err = errors.Join(json.NewDecoder(f).Decode(&j.part), f.Close())
	}
	switch {
	case err != nil || j.part.Number < 2 || j.part.Check() != nil:
		return nil, errors.Join(config.NewError("--data-dir", j.dir+" is unreadable", againRemedy), err)
	case view.Host.ClusterID() == "" && !cfg.ExpectsOthers():
		return nil, config.NewError("--join", fmt.Sprintf("is missing, and %s holds only part %s of a backup", cfg.DataDir,
			j.part.Part), "give the addresses of the nodes with the other parts")
	}
	return j, nil
}

const againRemedy = "empty the directory, and restore the right part of the right backup, or start the node empty"

// Awaits describes what a node without a cluster waits for.
func (j *Joiner) Awaits() string {
	return fmt.Sprintf("this node holds part %s of a backup, and waits for the node with part 1/%d", j.part.Part, j.part.Of)
}

// Run returns nil when the cluster has taken the part over or ctx has ended, or a *config.Error if it never will.
func (j *Joiner) Run(ctx context.Context) (rejection error) {
	task.Every(ctx, cluster.FastTick, func() bool {
		if j.view.Host.ClusterID() == "" {
			return true
		}
		attempt, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
		defer cancel()
		err := j.transferPart(attempt)
		if _, final := errors.AsType[*config.Error](err); final {
			rejection = err
		} else if err != nil {
			j.cfg.Logger.Debug("the cluster has not taken this node's part of the backup yet", zap.Error(err))
		}
		return err != nil && rejection == nil
	})
	return rejection
}

// transferPart runs each step that remains, so it also continues after a crash. The replicas stay closed until the
// claim is committed: a second copy of a part would be a second history of its groups.
func (j *Joiner) transferPart(ctx context.Context) error {
	if err := j.view.ReadIndex(ctx, replication.Metadata); err != nil {
		return err
	}
	if err := j.claimPart(ctx); err != nil {
		return err
	}
	if err := j.view.Host.AdoptPart(); err != nil {
		return config.NewError("--data-dir", "cannot move the replicas out of "+j.dir+": "+err.Error(), "check the disk")
	}
	if err := j.placeGroups(ctx); err != nil {
		return err
	}
	j.cfg.Logger.Info("the cluster has taken over this node's part of the backup", zap.Stringer("part", j.part.Part),
		zap.Uint32s("groups", j.part.Groups))
	return j.cfg.FileSystem().RemoveAll(j.dir)
}

// claimPart records in group 0 that this node brings its part.
func (j *Joiner) claimPart(ctx context.Context) error {
	row, at, err := replication.Row[cluster.PartsRow](j.view.Host.Meta(), cluster.PartsKey)
	if err != nil {
		return err
	}
	self := j.cfg.NodeID + "/" + j.view.Host.Incarnation()
	if problem := j.part.describeConflict(&row, self); problem != "" {
		return config.NewError("--data-dir",
			fmt.Sprintf("%s holds part %s of the backup of %s, but %s", j.cfg.DataDir, j.part.Part, j.part.Backup, problem),
			againRemedy)
	}
	if row.Nodes[j.part.Number-1] == self {
		return nil
	}
	row.Nodes[j.part.Number-1] = self
	value, err := json.Marshal(row)
	if err != nil {
		return err
	}
	return j.view.Meta.Write(ctx, []record.MetaCond{{Key: cluster.PartsKey, Version: at.Version}},
		[]record.MetaWrite{{Key: cluster.PartsKey, Value: value}})
}

// describeConflict explains why a cluster cannot take the part from the data directory self, or returns "".
func (p *pendingPart) describeConflict(row *cluster.PartsRow, self string) string {
	switch {
	case len(row.Nodes) == 0:
		return "the cluster that it has joined was not restored in parts"
	case row.Backup != p.Backup:
		return "its cluster was restored from another backup, that of " + row.Backup
	case len(row.Nodes) != p.Of:
		return fmt.Sprintf("its cluster was restored in %d parts", len(row.Nodes))
	}
	if owner := row.Nodes[p.Number-1]; owner != "" && owner != self {
		node, _, _ := strings.Cut(owner, "/")
		return "node " + node + " has already brought that part"
	}
	return ""
}

// placeGroups writes the first placement rows of the part's groups, unless it has done so before.
func (j *Joiner) placeGroups(ctx context.Context) error {
	restored, restoring := j.view.Meta.Get(cluster.RestoredKey)
	if !restoring || len(j.part.Groups) == 0 || j.view.Layout().Has(j.part.Groups[0]) {
		return nil
	}
	if desired, _ := j.view.Desired(); !desired.Has(j.cfg.NodeID) {
		return errors.New("this node is not a member yet")
	}
	conds := []record.MetaCond{{Key: cluster.RestoredKey, Version: restored.Version}}
	var writes []record.MetaWrite
	for _, group := range j.part.Groups {
		row := replication.SeededPlacement(group, j.cfg.NodeID)
		conds, writes = append(conds, record.MetaCond{Key: row.Key}), append(writes, row)
	}
	return j.view.Meta.Write(ctx, conds, writes)
}
