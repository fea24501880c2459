package cluster

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A Layout lists the stream groups and where they should live, according to the local metadata replica. It is immutable.
type Layout struct {
	// Placed means that placement rows list the groups. Otherwise they are 1 to --groups, on every node.
	Placed bool
	// Copies is the setting on which the nodes last agreed; 0 means all.
	Copies int
	// Wanted is the number of SetGroups, or 0.
	Wanted int
	// Groups are the stream groups that exist, and Open those that take new streams. Both are ascending.
	Groups, Open []uint32

	last     uint32 // replication.ClusterRow.LastGroup
	metadata membership.Desired
	rows     map[uint32]placement.Row
	versions map[string]uint64 // of the rows that it was built from, by key
}

// AllGroups returns the metadata group, followed by Groups.
func (l *Layout) AllGroups() []uint32 { return append([]uint32{replication.Metadata}, l.Groups...) }

// Has reports whether a group exists. The metadata group always does.
func (l *Layout) Has(group uint32) bool {
	_, ok := l.rows[group]
	return ok || group == replication.Metadata
}

// Retired reports whether a group existed once and never will again. A group that is neither retired nor in the layout
// may be newer than the layout.
func (l *Layout) Retired(group uint32) bool { return group <= l.last && !l.Has(group) }

// Placement returns the row of a stream group, or a zero row if there is no such group. Without Placed, it describes an
// open group with the members of the metadata group. The caller must not change its slices.
func (l *Layout) Placement(group uint32) placement.Row { return l.rows[group] }

// Version returns the version of a group's placement row, or 0 if it has none.
func (l *Layout) Version(group uint32) uint64 { return l.versions[replication.PlacementKey(group)] }

// Uniform reports whether a stream group should have the same members as the metadata group.
func (l *Layout) Uniform(group uint32) bool { return l.rows[group].Uniform }

// Desired returns the desired membership of any group. It is empty until the cluster has decided on one.
func (l *Layout) Desired(group uint32) membership.Desired {
	if group == replication.Metadata {
		return l.metadata
	}
	row := l.rows[group]
	return membership.Desired{Voters: row.Voters, Followers: row.Followers}
}

type cachedLayout struct {
	applied uint64
	layout  *Layout
}

// Layout returns the current layout. It reads the rows only after the metadata group has changed, and returns the same
// pointer until the layout itself changes. While the local replica is being repaired, it returns the last layout.
func (v *View) Layout() *Layout {
	applied, cached := v.Host.Meta().Applied(), v.layout.Load()
	if cached != nil && cached.applied == applied {
		return cached.layout
	}
	l, err := readLayout(v.Host.Meta(), v.cfg.Groups)
	switch {
	case cached != nil && (err != nil || l.last < cached.layout.last):
		return cached.layout
	case err != nil:
		return l
	case cached != nil && maps.Equal(l.versions, cached.layout.versions):
		l = cached.layout
	}
	v.layout.CompareAndSwap(cached, &cachedLayout{applied, l})
	return l
}

// readLayout builds a layout from the metadata rows. It returns one even with an error.
func readLayout(meta *replication.Meta, groups int) (*Layout, error) {
	// The cluster row comes first: were it newer than the placement rows, a new group would appear retired.
	cluster, at, clusterErr := replication.Row[replication.ClusterRow](meta, replication.ClusterKey)
	desired, desiredAt, desiredErr := replication.Row[membership.Desired](meta, MembershipKey)
	wanted, wantedAt, wantedErr := replication.Row[int](meta, wantedGroupsKey)
	l := &Layout{
		Placed: cluster.LastGroup != 0, Copies: cluster.Copies, Wanted: wanted, last: cluster.LastGroup, metadata: desired,
		rows: make(map[uint32]placement.Row),
		versions: map[string]uint64{
			replication.ClusterKey: at.Version, MembershipKey: desiredAt.Version, wantedGroupsKey: wantedAt.Version,
		},
	}
	var scanErr, rowErr error
	if l.Placed {
		scanErr = meta.Scan(replication.PlacementPrefix, func(r record.MetaRow) bool {
			var row placement.Row
			rowErr = json.Unmarshal(r.Value, &row)
			if rowErr == nil {
				l.rows[row.Group], l.versions[r.Key] = row, r.Version
			}
			return rowErr == nil
		})
	}
	for group := uint32(1); !l.Placed && group <= uint32(groups); group++ {
		l.rows[group] = placement.Row{
			Group: group, State: placement.Open, Uniform: true, Voters: desired.Voters, Followers: desired.Followers,
		}
	}
	l.Groups = slices.Sorted(maps.Keys(l.rows))
	for _, group := range l.Groups {
		if l.rows[group].State == placement.Open {
			l.Open = append(l.Open, group)
		}
	}
	return l, errors.Join(clusterErr, desiredErr, wantedErr, scanErr, rowErr)
}
