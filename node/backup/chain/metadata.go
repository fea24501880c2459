package chain

import (
	"maps"

	"github.com/holdfast-mq/holdfast/replication"
)

// OnlyMetadata returns a plan that replays only the metadata group.
func (p *Plan) OnlyMetadata() *Plan {
	narrow := *p
	narrow.floor = new(*p.floor)
	narrow.floor.Tracks = maps.Clone(p.floor.Tracks)
	for group := range p.floor.Tracks {
		if group != replication.Metadata {
			delete(narrow.floor.Tracks, group)
		}
	}
	return &narrow
}
