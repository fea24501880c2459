package archiver

import (
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/chain"
)

// A gapWatch follows the stored segments. An archiver that is healthy again must still report the moments that it has lost.
type gapWatch struct {
	// restorable is the date of the last restorable segment, or zero.
	restorable time.Time
	// isBroken is set if a later segment does not continue its parent.
	isBroken bool
}

// add takes the next segment, and returns the gap that it ends, or nil.
func (g *gapWatch) add(s, parent *chain.Segment) (gap *chain.Range) {
	g.isBroken = g.isBroken || !s.Continues(parent)
	if s.Obstacle() != nil {
		return nil
	}
	if g.isBroken && !g.restorable.IsZero() && s.Cut.Ended.Sub(g.restorable) > chain.MaxShortfall {
		gap = &chain.Range{From: g.restorable, To: s.Cut.Ended}
	}
	*g = gapWatch{restorable: s.Cut.Ended}
	return gap
}
