package chain

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

// A Catalog is the listing of one cluster's archive. It is not safe for concurrent use.
type Catalog struct {
	Cluster string
	// Objects and Bytes count the segments and the parts of bases.
	Objects int
	Bytes   int64
	// Err is ErrNewer if the archive has objects of a later version.
	Err error

	archive *Archive
	links   map[string]*Link // by ID
	parts   []*basePart
	objects map[string]objectstore.Object // the segments and the parts, by key
	heads   map[string]*Segment           // those that were read, without their entries
}

// A Chain is a segment with its ancestors, the oldest first.
type Chain []*Link

// Catalogs lists the archives of all clusters, or only that of one.
func (a *Archive) Catalogs(ctx context.Context, cluster string) ([]*Catalog, error) {
	if cluster != "" {
		cluster += "/"
	}
	catalogs, err := a.list(ctx, cluster)
	if err != nil {
		return nil, err
	}
	// The newest segments may name a base that was stored after the listing had passed the bases.
	for _, c := range catalogs {
		parts, err := a.store.List(ctx, folderOf(c.Cluster, "base"))
		if err != nil {
			return nil, err
		}
		for _, part := range parts {
			c.add(part, strings.Split(part.Key, "/")[1:])
		}
	}
	return catalogs, nil
}

func (a *Archive) list(ctx context.Context, prefixes ...string) ([]*Catalog, error) {
	var objects []objectstore.Object
	for _, prefix := range prefixes {
		listed, err := a.store.List(ctx, prefix)
		if err != nil {
			return nil, err
		}
		objects = append(objects, listed...)
	}
	catalogs := make(map[string]*Catalog)
	for _, object := range objects {
		path := strings.Split(object.Key, "/")
		if len(path) < 3 {
			continue
		}
		if catalogs[path[0]] == nil {
			catalogs[path[0]] = a.emptyCatalog(path[0])
		}
		catalogs[path[0]].add(object, path[1:])
	}
	maps.DeleteFunc(catalogs, func(_ string, c *Catalog) bool { return c.Objects == 0 && c.Err == nil })
	return slices.SortedFunc(
		maps.Values(catalogs),
		func(a, b *Catalog) int { return cmp.Compare(a.Cluster, b.Cluster) },
	), nil
}

// Catalog lists the archive of one cluster, which may be empty.
func (a *Archive) Catalog(ctx context.Context, cluster string) (*Catalog, error) {
	catalogs, err := a.Catalogs(ctx, cluster)
	if err != nil || len(catalogs) == 0 {
		return a.emptyCatalog(cluster), err
	}
	return catalogs[0], catalogs[0].Err
}

// CatalogToContinue lists enough of an archive to find its newest segment. Days of segments take long to list, so it lists
// only the last ten minutes or more, if those end with a segment that has the same clock as a new cut.
func (a *Archive) CatalogToContinue(ctx context.Context, cut *shipping.Cut) (*Catalog, error) {
	const period, digits = 10 * time.Minute, len("20060102T150")
	prefixOf := func(t time.Time) string { return folderOf(cut.Cluster, "log") + t.UTC().Format(keyTime)[:digits] }
	catalogs, err := a.list(ctx, prefixOf(cut.Ended.Add(-period)), prefixOf(cut.Ended))
	if err != nil {
		return nil, err
	}
	if len(catalogs) > 0 && !cut.IsWallDated() {
		_, s, err := catalogs[0].Newest(ctx)
		if err == nil && !s.Cut.IsWallDated() && *s.Cut.ClockOffset == *cut.ClockOffset {
			return catalogs[0], nil
		}
	}
	return a.Catalog(ctx, cut.Cluster)
}

func (a *Archive) emptyCatalog(cluster string) *Catalog {
	return &Catalog{
		Cluster: cluster, archive: a,
		links: make(map[string]*Link), heads: make(map[string]*Segment), objects: make(map[string]objectstore.Object),
	}
}

// add takes an object, whose key has the given elements after the cluster.
func (c *Catalog) add(object objectstore.Object, path []string) {
	number, isVersion := strings.CutPrefix(path[0], "v")
	found, _ := strconv.Atoi(number)
	if isVersion && found > version {
		c.Err = fmt.Errorf("%w: it has format %d, and this release reads %d", ErrNewer, found, version)
	}
	if _, isListed := c.objects[object.Key]; isListed || !isVersion || found != version || len(path) != 3 {
		return
	}
	if link := linkOf(object.Key); link != nil && path[1] == "log" {
		c.links[link.ID] = link
	} else if part := parseBasePart(path[2]); part != nil && path[1] == "base" {
		part.key = object.Key
		c.parts = append(c.parts, part)
	} else {
		return
	}
	c.objects[object.Key] = object
	c.Objects++
	c.Bytes += object.Size
}

// ChainTo returns the chain that ends with a segment. It is empty if that is missing.
func (c *Catalog) ChainTo(id string) (chain Chain) {
	for link := c.links[id]; link != nil && len(chain) < len(c.links); link = c.links[link.parent] {
		chain = append(chain, link)
	}
	slices.Reverse(chain)
	return chain
}

// LastRestorable returns the position of the last restorable segment, or -1.
func (c Chain) LastRestorable() int {
	for i, link := range slices.Backward(c) {
		if link.restorable {
			return i
		}
	}
	return -1
}

// ContinuesFrom reports whether each segment after a position continues its parent.
func (c Chain) ContinuesFrom(position int) bool {
	return !slices.ContainsFunc(c[position+1:], func(link *Link) bool { return !link.continues })
}

// floorsAt returns each restorable segment that ends by a moment, and whose next restorable one does not. The last one in
// the chain comes first. There are several only if the dates have gone back.
func (c Chain) floorsAt(moment time.Time) (positions []int) {
	nextIsLater := true
	for i, link := range slices.Backward(c) {
		if !link.restorable {
			continue
		}
		isLater := link.Time.After(moment)
		if nextIsLater && !isLater {
			positions = append(positions, i)
		}
		nextIsLater = isLater
	}
	return positions
}

// head returns a segment without its entries.
func (c *Catalog) head(ctx context.Context, link *Link) (*Segment, error) {
	if s := c.heads[link.ID]; s != nil {
		return s, nil
	}
	s, err := c.archive.ReadSegment(ctx, link)
	if err != nil {
		return nil, err
	}
	for group, track := range s.Tracks {
		track.Entries = nil
		s.Tracks[group] = track
	}
	c.heads[link.ID] = s
	return s, nil
}

// firstWhere returns the first position from start on whose segment meets a condition, or the length of the chain. Every
// later segment must meet the condition too. An unreadable segment does.
func (c *Catalog) firstWhere(ctx context.Context, chain Chain, start int, meets func(*Segment) bool) (int, error) {
	var failure error
	found := sort.Search(len(chain)-start, func(i int) bool {
		s, err := c.head(ctx, chain[start+i])
		if err != nil && !IsLoss(err) {
			failure = err
		}
		return err != nil || meets(s)
	})
	return start + found, failure
}

// firstNeeded returns the position of the oldest segment from which a base of s continues. The error is a loss if the
// listing lacks any object that is needed to restore s, which is the last segment of chain.
func (c *Catalog) firstNeeded(chain Chain, s *Segment) (int, error) {
	first := len(chain) - 1
	for _, group := range s.groups() {
		base := s.Tracks[group].Base
		if base == nil {
			continue
		}
		from := len(chain) - 1
		for from >= 0 && chain[from].ID != base.From {
			from--
		}
		if from < 0 {
			return 0, fmt.Errorf("the segment %s, which comes before %s, %w",
				chain[0].parent, chain[0].key, objectstore.ErrMissing)
		}
		first = min(first, from)
		for number := range base.Parts {
			key := base.partKey(c.Cluster, number)
			if _, listed := c.objects[key]; !listed {
				return 0, fmt.Errorf("the object %s %w", key, objectstore.ErrMissing)
			}
		}
	}
	return first, nil
}

// firstNeededBy is firstNeeded for the segment at a position.
func (c *Catalog) firstNeededBy(ctx context.Context, chain Chain, position int) (int, error) {
	s, err := c.head(ctx, chain[position])
	if err != nil {
		return 0, err
	}
	return c.firstNeeded(chain[:position+1], s)
}
