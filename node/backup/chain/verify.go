package chain

import (
	"cmp"
	"context"
	"crypto/md5" //nolint:gosec // it is what S3 lists as an ETag, and protects nothing
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
)

// A listing gives each object a stamp, which changes when the object is overwritten. A check reads only the objects whose
// stamps it does not know to be sound. Most buckets use the MD5 sum, which the writer knows without reading anything.

const (
	// verifyFor bounds the reads of one check. The next check continues them.
	verifyFor = 20 * time.Second
	// stampsLast is how long a stamp is remembered after its last use.
	stampsLast = time.Hour
)

// soundStamps has the stamps of the objects that were written or verified, by their keys.
type soundStamps struct {
	mu    sync.Mutex
	byKey map[string]soundStamp
}

type soundStamp struct {
	value string
	used  time.Time
}

func (s *soundStamps) note(key, value string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKey == nil {
		s.byKey = make(map[string]soundStamp)
	}
	s.byKey[key] = soundStamp{value, time.Now()}
}

// doubtful returns the objects without a sound stamp: those whose stamp has changed, and then the unknown ones. Small
// objects come first in each part, so that a large base does not delay the segments.
func (s *soundStamps) doubtful(objects []objectstore.Object) []objectstore.Object {
	s.mu.Lock()
	defer s.mu.Unlock()
	var changed, unknown []objectstore.Object
	now := time.Now()
	for _, object := range slices.SortedFunc(slices.Values(objects), bySize) {
		switch stamp, known := s.byKey[object.Key]; {
		case !known:
			unknown = append(unknown, object)
		case stamp.value != object.Stamp:
			changed = append(changed, object)
		default:
			s.byKey[object.Key] = soundStamp{stamp.value, now}
		}
	}
	maps.DeleteFunc(s.byKey, func(_ string, stamp soundStamp) bool { return now.Sub(stamp.used) > stampsLast })
	return append(changed, unknown...)
}

func bySize(a, b objectstore.Object) int { return cmp.Compare(a.Size, b.Size) }

func (a *Archive) put(ctx context.Context, key string, object []byte) error {
	err := a.store.Put(ctx, key, object)
	if err == nil {
		a.sound.note(key, fmt.Sprintf("%x", md5.Sum(object))) //nolint:gosec // see the import
	}
	return err
}

// verifyNeeded returns a loss if it finds a corrupt object among those that s needs, which is the last segment of chain.
func (c *Catalog) verifyNeeded(ctx context.Context, chain Chain, s *Segment) error {
	first, err := c.firstNeeded(chain, s)
	if err != nil {
		return err
	}
	var needed []objectstore.Object
	for _, link := range chain[min(first+1, len(chain)-1):] {
		needed = append(needed, c.objects[link.key])
	}
	for _, track := range s.Tracks {
		if track.Base != nil {
			needed = append(needed, c.partsOf(track.Base)...)
		}
	}
	errLater := errors.New("the time of this check is over")
	ctx, cancel := context.WithTimeoutCause(ctx, verifyFor, errLater)
	defer cancel()
	doubtful := c.archive.sound.doubtful(needed)
	err = c.archive.fetchInOrder(ctx, doubtful, func(i int, object []byte) error {
		err := c.archive.verify(doubtful[i].Key, object)
		if err == nil {
			c.archive.sound.note(doubtful[i].Key, doubtful[i].Stamp)
		}
		return err
	})
	if errors.Is(err, errLater) {
		return nil
	}
	return err
}

// verify checks a segment by its hash, and a part of a base by its checksum.
func (a *Archive) verify(key string, object []byte) (err error) {
	if link := linkOf(key); link != nil {
		_, err = a.decodeSegment(link, object)
	} else {
		_, err = a.decodeObject(key, object)
	}
	return err
}
