package chain

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
)

// maxHoursListed is how many hours of segments are listed one by one. Beyond that, the whole archive is listed.
const maxHoursListed = 48

// CheckComplete returns a loss if the segment s with the given ID, or an object that is needed to restore it, is missing or
// is found to be corrupt. It lists only the bases of s and the hours since them, unless a segment is not among those.
func (a *Archive) CheckComplete(ctx context.Context, s *Segment, id string) error {
	catalogs, err := a.list(ctx, prefixesNeededBy(s)...)
	if err != nil {
		return err
	}
	if len(catalogs) > 0 && catalogs[0].checkComplete(s, id) == nil {
		return catalogs[0].verifyNeeded(ctx, catalogs[0].ChainTo(id), s)
	}
	catalog, err := a.Catalog(ctx, s.Cut.Cluster) // the dates may have gone back
	if err == nil {
		err = catalog.checkComplete(s, id)
	}
	if err != nil {
		return err
	}
	return catalog.verifyNeeded(ctx, catalog.ChainTo(id), s)
}

func prefixesNeededBy(s *Segment) (prefixes []string) {
	const hourDigits = len("20060102T15")
	from, to := s.Cut.Ended, s.Cut.Ended.Add(time.Millisecond) // names are rounded up
	for _, track := range s.Tracks {
		if track.Base == nil {
			continue
		}
		if track.Base.Name != "" {
			prefixes = append(prefixes, folderOf(s.Cut.Cluster, "base")+track.Base.Name)
		}
		if track.Base.Taken.Before(from) {
			from = track.Base.Taken
		}
	}
	if to.Sub(from) > maxHoursListed*time.Hour {
		return []string{s.Cut.Cluster + "/"}
	}
	for hour := from.Truncate(time.Hour); !hour.After(to); hour = hour.Add(time.Hour) {
		prefixes = append(prefixes, folderOf(s.Cut.Cluster, "log")+hour.UTC().Format(keyTime)[:hourDigits])
	}
	return prefixes
}

func (c *Catalog) checkComplete(s *Segment, id string) error {
	chain := c.ChainTo(id)
	if len(chain) == 0 {
		return fmt.Errorf("the segment %s %w", id, objectstore.ErrMissing)
	}
	_, err := c.firstNeeded(chain, s)
	return err
}

// An End describes the newest segment of a cluster's archive.
type End struct {
	// Time is the date of that segment, and Restorable that of the last restorable one in its chain. Either may be zero.
	Time, Restorable time.Time
	// Obstacle is why the newest moments are not restorable. It is nil for a gap of at most MaxShortfall, as in an election.
	Obstacle error
}

// End examines the newest segment.
func (c *Catalog) End(ctx context.Context) (End, error) {
	link, s, err := c.Newest(ctx)
	switch {
	case link == nil && err == nil:
		return End{Obstacle: errNoMoment}, nil
	case IsLoss(err):
		return End{Time: link.Time, Obstacle: err}, nil
	case err != nil:
		return End{}, err
	}
	end, chain := End{Time: link.Time, Obstacle: c.checkComplete(s, link.ID)}, c.ChainTo(link.ID)
	last := chain.LastRestorable()
	if last >= 0 && end.Obstacle == nil {
		end.Restorable = chain[last].Time
	}
	if end.Obstacle == nil && (last < 0 || end.Time.Sub(end.Restorable).Abs() > MaxShortfall) {
		end.Obstacle = s.Obstacle()
	}
	return end, nil
}
