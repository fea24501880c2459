package chain

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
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
	sizes   map[string]int64    // of the parts, by key
	heads   map[string]*Segment // those that were read, without their entries
}

// A Chain is a segment with its ancestors, the oldest first.
type Chain []*Link

// Catalogs lists the archives of all clusters, or only that of one.
func (a *Archive) Catalogs(ctx context.Context, cluster string) ([]*Catalog, error) {
	if cluster != "" {
		cluster += "/"
	}
	return a.list(ctx, cluster)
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

// RecentCatalog lists the segments of the last ten minutes or more, or else the whole archive. Listing days of segments can
// take longer than a busy cluster keeps its log.
func (a *Archive) RecentCatalog(ctx context.Context, cluster string, now time.Time) (*Catalog, error) {
	const period, digits = 10 * time.Minute, len("20060102T150")
	prefixOf := func(t time.Time) string { return folderOf(cluster, "log") + t.UTC().Format(keyTime)[:digits] }
	catalogs, err := a.list(ctx, prefixOf(now.Add(-period)), prefixOf(now))
	switch {
	case err != nil:
		return nil, err
	case len(catalogs) > 0:
		return catalogs[0], nil
	}
	return a.Catalog(ctx, cluster)
}

func (a *Archive) emptyCatalog(cluster string) *Catalog {
	return &Catalog{
		Cluster: cluster, archive: a,
		links: make(map[string]*Link), sizes: make(map[string]int64), heads: make(map[string]*Segment),
	}
}

// add takes an object, whose key has the given elements after the cluster.
func (c *Catalog) add(object objectstore.Object, path []string) {
	number, isVersion := strings.CutPrefix(path[0], "v")
	found, _ := strconv.Atoi(number)
	if isVersion && found > version {
		c.Err = fmt.Errorf("%w: it has format %d, and this release reads %d", ErrNewer, found, version)
	}
	if !isVersion || found != version || len(path) != 3 {
		return
	}
	if link := parseLink(path[2]); link != nil && path[1] == "log" {
		link.key, link.size = object.Key, object.Size
		c.links[link.ID] = link
	} else if part := parseBasePart(path[2]); part != nil && path[1] == "base" {
		part.key, c.sizes[object.Key] = object.Key, object.Size
		c.parts = append(c.parts, part)
	} else {
		return
	}
	c.Objects++
	c.Bytes += object.Size
}

// Tips returns the segments without a child. The one that ends last comes first.
func (c *Catalog) Tips() []*Link {
	tips := maps.Clone(c.links)
	for _, link := range c.links {
		delete(tips, link.parent)
	}
	return slices.SortedFunc(maps.Values(tips), func(a, b *Link) int {
		return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(a.ID, b.ID))
	})
}

// chains yields the chain of each tip, in their order.
func (c *Catalog) chains() iter.Seq[Chain] {
	return func(yield func(Chain) bool) {
		for _, tip := range c.Tips() {
			if !yield(c.ChainTo(tip.ID)) {
				return
			}
		}
	}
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
func (c Chain) LastRestorable() int { return c.lastRestorableAt(endOfTime()) }

func endOfTime() time.Time { return time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC) }

func (c Chain) lastRestorableAt(moment time.Time) int {
	for i, link := range slices.Backward(c) {
		if link.restorable && !link.Time.After(moment) {
			return i
		}
	}
	return -1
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
			if _, listed := c.sizes[key]; !listed {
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

// CheckComplete returns a loss if the listing lacks a segment, or an object that is needed to restore it.
func (c *Catalog) CheckComplete(s *Segment, id string) error {
	chain := c.ChainTo(id)
	if len(chain) == 0 {
		return fmt.Errorf("the segment %s %w", id, objectstore.ErrMissing)
	}
	_, err := c.firstNeeded(chain, s)
	return err
}
