package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/replication"
)

// PlacementNotesKey is the row of PlacementNotes.
const PlacementNotesKey = "placement-notes"

// PlacementNotes are the findings of the metadata leader that concern no single group. Empty fields mean none.
type PlacementNotes struct {
	// Copies says why a change of --copies waits although the nodes agree on it.
	Copies string `json:"copies,omitempty"`
	// Disks warns that the mean disk use of the nodes is high.
	Disks string `json:"disks,omitempty"`
}

// PlacementNotes returns the findings that the metadata leader last recorded.
func (v *View) PlacementNotes() PlacementNotes {
	notes, _, _ := replication.Row[PlacementNotes](v.Host.Meta(), PlacementNotesKey) // else it is empty
	return notes
}

// CopiesSettings returns the registered members of the cluster by their setting of --copies.
func (v *View) CopiesSettings() map[int][]string {
	desired, settings := v.Layout().Desired(replication.Metadata), make(map[int][]string)
	for _, id := range slices.Sorted(slices.Values(slices.Concat(desired.Voters, desired.Followers))) {
		row, at, err := replication.Row[replication.NodeRow](v.Host.Meta(), replication.NodeKey(id))
		if err == nil && at.Version != 0 {
			settings[row.Copies] = append(settings[row.Copies], id)
		}
	}
	return settings
}

// CopiesNote says that the nodes disagree on --copies, or why a change of it waits. It returns "" otherwise.
func (v *View) CopiesNote() string {
	settings := v.CopiesSettings()
	if len(settings) < 2 {
		return v.PlacementNotes().Copies
	}
	var parts []string
	for _, copies := range slices.Sorted(maps.Keys(settings)) {
		parts = append(parts, config.DescribeCopies(copies)+" on "+strings.Join(settings[copies], ", "))
	}
	return fmt.Sprintf("the nodes disagree on --copies (%s); until they agree, the cluster keeps --copies %s "+
		"and only replaces lost copies", strings.Join(parts, "; "), config.DescribeCopies(v.Layout().Copies))
}

// openingFor is how long after a node has appeared its group is expected to open. If it does not, as on full disks, nothing
// waits for it any longer.
const openingFor = 20 * time.Second

// GroupsOpening reports whether placement is about to open groups for nodes that have just appeared. Streams that are
// created meanwhile would crowd the existing groups.
func (v *View) GroupsOpening() bool {
	if v.cfg.Copies == 0 {
		return false
	}
	nodes, recent := 0, false
	for _, m := range v.Peers.Members() {
		if m.Status == discovery.Alive && !m.Tags.Draining {
			nodes++
			recent = recent || time.Since(m.Since) < openingFor
		}
	}
	return recent && nodes > max(v.cfg.Copies, len(v.Layout().Open)) && v.cfg.PlacementRules().Grow < openingFor &&
		v.CopiesNote() == ""
}
