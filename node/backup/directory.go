package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/verify"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// expiringSuffix ends the value of such a row if the ancestor's archive may expire. Release 0.8.0 has promised to keep it.
const expiringSuffix = " expiring"

// A directory is group 0 at one instant.
type directory struct {
	position archive.Position
	cluster  replication.ClusterRow
	groups   []uint32 // the stream groups that exist
	streams  map[record.StreamID]directoryEntry
	rows     []record.MetaWrite // those that a new cluster takes unchanged
	// newestLive has the highest version among the rows of each group's live streams.
	newestLive map[uint32]uint64
}

type directoryEntry struct {
	group    uint32
	version  uint64
	subjects []string
	isLive   bool
}

// readDirectory returns group 0 with everything that was committed before the call.
func (s *Source) readDirectory(ctx context.Context) (*directory, error) {
	g := s.host.Group(replication.Metadata)
	if g.Damage() != nil {
		return nil, fmt.Errorf("group 0: %w: this node's replica is out of service", record.ErrDamaged)
	}
	if err := s.view.ReadIndex(ctx, replication.Metadata); err != nil {
		return nil, fmt.Errorf("group 0: %w", err)
	}
	return directoryOf(g.Reader())
}

func directoryOf(store *storage.Store) (*directory, error) {
	d := &directory{streams: make(map[record.StreamID]directoryEntry), newestLive: make(map[uint32]uint64)}
	var invalid error
	err := store.ScanMeta("", func(row record.MetaRow) bool {
		invalid = d.addRow(row)
		return invalid == nil
	})
	if err := errors.Join(err, invalid); err != nil {
		return nil, fmt.Errorf("group 0: %w", err)
	}
	a := store.Applied()
	d.position = archive.Position{Index: a.Index, Term: a.Term, Time: a.Time}
	for group := 1; !d.isPlaced() && group <= d.cluster.Groups; group++ {
		d.groups = append(d.groups, uint32(group))
	}
	return d, nil
}

func (d *directory) addRow(row record.MetaRow) (err error) {
	switch {
	case row.Key == replication.ClusterKey:
		err = json.Unmarshal(row.Value, &d.cluster)
	case strings.HasPrefix(row.Key, replication.PlacementPrefix):
		var placement placement.Row
		err = json.Unmarshal(row.Value, &placement)
		d.groups = append(d.groups, placement.Group)
	case strings.HasPrefix(row.Key, replication.StreamPrefix):
		if stream := (record.StreamRow{}); json.Unmarshal(row.Value, &stream) == nil {
			isLive := stream.Phase == record.StreamLive
			d.streams[stream.ID] = directoryEntry{stream.Group, row.Version, stream.Subjects, isLive}
			if isLive {
				d.newestLive[stream.Group] = max(d.newestLive[stream.Group], row.Version)
			}
		}
	case !describesCluster(row.Key):
		d.rows = append(d.rows, record.MetaWrite{Key: row.Key, Value: row.Value})
	}
	if err != nil {
		return fmt.Errorf("row %s: %w", row.Key, err)
	}
	return nil
}

func (d *directory) ancestors() (clusters []string) {
	for _, row := range d.rows {
		if id, ok := strings.CutPrefix(row.Key, cluster.AncestorPrefix); ok {
			clusters = append(clusters, id)
		}
	}
	return clusters
}

// Continues reports whether the cluster with this metadata has the given ID, or was restored from that cluster.
func Continues(meta *replication.Meta, id string) (bool, error) {
	own, _, errOwn := replication.Row[replication.ClusterRow](meta, replication.ClusterKey)
	ancestor, errAncestor := meta.Get(cluster.AncestorPrefix + id)
	return own.ID == id || ancestor.Version != 0, errors.Join(errOwn, errAncestor)
}

// predecessors returns the ancestors whose archives may expire.
func (d *directory) predecessors() (clusters []string) {
	for _, row := range d.rows {
		id, ok := strings.CutPrefix(row.Key, cluster.AncestorPrefix)
		if ok && strings.HasSuffix(string(row.Value), expiringSuffix) {
			clusters = append(clusters, id)
		}
	}
	return clusters
}

func (d *directory) moveCount() string {
	for _, row := range d.rows {
		if row.Key == record.MoveCountKey {
			return string(row.Value)
		}
	}
	return "0"
}

func (d *directory) isPlaced() bool { return d.cluster.LastGroup != 0 }

// groupsInUse returns the groups that a backup needs. Placed groups come and go, so it does not wait for an empty one.
func (d *directory) groupsInUse() []uint32 {
	used := make(map[uint32]bool)
	for _, entry := range d.streams {
		used[entry.group] = true
	}
	return slices.DeleteFunc(slices.Clone(d.groups), func(group uint32) bool { return d.isPlaced() && !used[group] })
}

// describesCluster reports whether a row of group 0 is about the cluster's members, or about its groups by their numbers.
func describesCluster(key string) bool {
	keys := []string{
		cluster.MembershipKey, cluster.InitialVotersKey, cluster.RestoredKey, cluster.PartsKey, cluster.PlacementNotesKey,
		lastBackupKey, verify.Key,
	}
	prefixes := []string{
		replication.NodePrefix, replication.GroupPrefix, replication.DroppedPrefix, cluster.LeavePrefix, record.MovePrefix,
		replication.ArchiverPrefix, keptCutsPrefix, cluster.AbsentPrefix,
	}
	return slices.Contains(keys, key) ||
		slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}
