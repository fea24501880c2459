package chain

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/shipping"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

const (
	keyTime  = "20060102T150405.000Z"
	noParent = "0"
)

// A Segment has the new entries of all groups. The entries up to one cut may take several segments.
type Segment struct {
	// Parent is the ID of the segment before it, or empty.
	Parent string           `json:"parent"`
	Cut    shipping.Cut     `json:"cut"`
	Tracks map[uint32]Track `json:"tracks"`
	// Loss is set only at the start of a chain.
	Loss *Loss `json:"loss,omitempty"`
}

// A Track is one group in a Segment.
type Track struct {
	// Last is the newest entry in this segment or before it.
	Last shipping.Mark `json:"last"`
	// Breaks counts how often the group's log did not continue.
	Breaks int `json:"breaks,omitempty"`
	// Base is nil from a break until the next base is stored. LogBytes is the size of the entries since then.
	Base     *Base `json:"base"`
	LogBytes int64 `json:"log_bytes"`
	// Position is that of the latest cut in which the group had a leader, and AsOf is when that cut began.
	Position shipping.Position `json:"position"`
	AsOf     time.Time         `json:"as_of"`
	// Entries are encoded by shipping.AppendEntry.
	Entries []byte `json:"-"`
}

// LeaderlessAfter is how long a group must have had no leader before the cuts become restorable without it.
const LeaderlessAfter = 5 * time.Second

// Obstacle returns why the cluster cannot be restored to the segment's cut, or nil.
func (s *Segment) Obstacle() error {
	for _, group := range slices.Sorted(maps.Keys(s.Cut.Groups)) {
		position := s.Cut.Groups[group]
		track, tracked := s.Tracks[group]
		leaderless := position.Index == 0
		switch {
		case !tracked && position.Directory == 0: // it has had neither a leader nor a stream
		case leaderless && (!tracked || position.Directory > track.Position.Directory):
			return fmt.Errorf("group %d has no leader, and has streams that the archive lacks", group)
		case leaderless && s.Cut.Began.Sub(track.AsOf).Abs() < LeaderlessAfter:
			return fmt.Errorf("group %d has no leader", group)
		case track.Base == nil:
			return fmt.Errorf("group %d has no base yet", group)
		case track.Last.Index != track.Position.Index:
			return fmt.Errorf("group %d is catching up", group)
		}
	}
	return nil
}

// Continues reports whether each group may stop at any entry between the cuts of parent and s.
func (s *Segment) Continues(parent *Segment) bool {
	return len(s.Cut.Groups) == len(parent.Cut.Groups) &&
		maps.EqualFunc(s.Tracks, parent.Tracks, func(a, b Track) bool { return a.Breaks == b.Breaks })
}

// Leaderless returns the groups that keep an earlier position, in order.
func (s *Segment) Leaderless() []uint32 {
	return slices.DeleteFunc(s.groups(), func(group uint32) bool { return s.Cut.Groups[group].Index != 0 })
}

// LaggingAt returns, in order, the groups that can lack messages which only their leader had confirmed before a moment.
func (s *Segment) LaggingAt(moment time.Time) []uint32 {
	return slices.DeleteFunc(s.groups(), func(group uint32) bool {
		track := s.Tracks[group]
		// If the moment is that of the cut, a later entry may only mean that the leader's clock is ahead.
		passed := moment.Before(s.Cut.Began) && s.isDatedAfter(track.Last.AppendedAt, moment)
		return group == replication.Metadata || !track.Position.Lagging || passed
	})
}

func (s *Segment) groups() []uint32 { return slices.Sorted(maps.Keys(s.Tracks)) }

// isDatedAfter reports whether an entry of this segment, or of an earlier one, is known to be from after a moment. A date
// long after the cut is that of a clock that was ahead, and proves nothing.
func (s *Segment) isDatedAfter(appendedAt int64, moment time.Time) bool {
	date := time.Unix(0, appendedAt)
	return date.After(moment) && date.Sub(s.Cut.Ended) <= clockSlack
}

// hasEntryAfter reports whether the last entry of any group is known to be from after a moment.
func (s *Segment) hasEntryAfter(moment time.Time) bool {
	return slices.ContainsFunc(s.groups(), func(group uint32) bool {
		return s.isDatedAfter(s.Tracks[group].Last.AppendedAt, moment)
	})
}

// A Link is what the key of a segment says about it.
type Link struct {
	ID   string
	Time time.Time

	key, parent                       string
	restorable, continues, leaderless bool
}

func idOf(object []byte) string { return fmt.Sprintf("%.12x", sha256.Sum256(object)) }

func folderOf(cluster, kind string) string { return fmt.Sprintf("%s/v%d/%s/", cluster, version, kind) }

// WriteSegment stores the segment that follows parent, and returns its ID.
func (a *Archive) WriteSegment(ctx context.Context, s, parent *Segment) (id string, err error) {
	contents, err := shipping.AppendJSON(nil, s)
	if err != nil {
		return "", err
	}
	for _, group := range s.groups() {
		contents = codec.AppendField(contents, s.Tracks[group].Entries)
	}
	flags := "f"
	if s.Obstacle() == nil {
		flags += "r"
	}
	if s.Continues(parent) {
		flags += "c"
	}
	if len(s.Leaderless()) > 0 {
		flags += "l"
	}
	object := a.encodeObject(contents)
	id = idOf(object)
	ended := s.Cut.Ended.Add(time.Millisecond - 1).UTC().Format(keyTime)
	name := strings.Join([]string{ended, id, cmp.Or(s.Parent, noParent), flags}, "-")
	key := folderOf(s.Cut.Cluster, "log") + name
	if s.Parent == "" { // a directory creates a folder that has vanished only after a listing
		if _, err := a.store.List(ctx, key); err != nil {
			return "", err
		}
	}
	return id, a.put(ctx, key, object)
}

// parseLink returns nil if name is not that of a segment.
func parseLink(name string) *Link {
	fields := strings.Split(name, "-")
	at, err := time.Parse(keyTime, fields[0])
	if err != nil || len(fields) != 4 || strings.Trim(fields[3], "rcl") != "f" {
		return nil
	}
	has := func(flag string) bool { return strings.Contains(fields[3], flag) }
	return &Link{ID: fields[1], Time: at, parent: fields[2], restorable: has("r"), continues: has("c"), leaderless: has("l")}
}

// linkOf returns nil if key is not that of a segment.
func linkOf(key string) *Link {
	link := parseLink(path.Base(key))
	if link != nil {
		link.key = key
	}
	return link
}

// ReadSegment loads and verifies a segment.
func (a *Archive) ReadSegment(ctx context.Context, link *Link) (*Segment, error) {
	object, err := a.store.Get(ctx, link.key)
	if err != nil {
		return nil, err
	}
	return a.decodeSegment(link, object)
}

func (a *Archive) decodeSegment(link *Link, object []byte) (*Segment, error) {
	if idOf(object) != link.ID {
		return nil, corrupt(link.key, errors.New("its hash differs from its name"))
	}
	contents, err := a.decodeObject(link.key, object)
	if err != nil {
		return nil, err
	}
	s := new(Segment)
	contents, err = shipping.CutJSON(contents, s)
	if err != nil {
		return nil, corrupt(link.key, err)
	}
	for _, group := range s.groups() {
		track := s.Tracks[group]
		track.Entries, contents, err = shipping.CutField(contents)
		if err != nil {
			return nil, corrupt(link.key, err)
		}
		track.Entries = bytes.Clone(track.Entries) // or a replay of a quiet group would keep whole segments in memory
		s.Tracks[group] = track
	}
	if cmp.Or(s.Parent, noParent) != link.parent || (link.restorable && s.Obstacle() != nil) {
		return nil, corrupt(link.key, errors.New("it has been renamed"))
	}
	return s, nil
}
