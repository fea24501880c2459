package archiver

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

// No moment is restorable between two cuts with different layouts: a stream has moved, or the number of groups has changed.
// While the storage fails or is slow, the archiver therefore keeps taking cuts, and remembers those on both sides of each
// such change.

// maxBacklog bounds the remembered cuts.
const maxBacklog = 1024

// A backlog has the cuts that are not stored yet, oldest first. Of each layout it has only the first and the last.
type backlog []*shipping.Cut

func sameLayout(a, b *shipping.Cut) bool { return a.Moves == b.Moves && len(a.Groups) == len(b.Groups) }

func (b *backlog) add(cut *shipping.Cut) {
	cuts := *b
	if n := len(cuts); n >= 2 && sameLayout(cuts[n-2], cut) && sameLayout(cuts[n-1], cut) {
		cuts = cuts[:n-1]
	}
	cuts = append(cuts, cut)
	*b = cuts[max(len(cuts)-maxBacklog, 0):]
}

// prune removes the cuts that the cluster may be unable to serve, and those that add nothing to the tip. The newest stays.
func (b *backlog) prune(tip *chain.Segment) {
	newest := (*b)[len(*b)-1]
	cuts := slices.DeleteFunc(*b, func(cut *shipping.Cut) bool {
		for group, position := range cut.Groups {
			if position.Index > newest.Groups[group].Index { // the group is gone, has no leader, or was rolled back
				return true
			}
		}
		return cut.Cluster != newest.Cluster
	})
	for len(cuts) > 1 && tip.Obstacle() == nil && sameLayout(&tip.Cut, cuts[0]) && sameLayout(cuts[0], cuts[1]) {
		cuts = cuts[1:]
	}
	*b = cuts
}

// takeCutsMeanwhile takes a cut in every interval, until the call of stop, which adds them to the backlog.
func (a *archiver) takeCutsMeanwhile(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	source, result := a.nodes.current, make(chan backlog)
	go func() {
		var cuts backlog
		for {
			select {
			case <-ctx.Done():
				result <- cuts
				return
			case <-time.After(max(a.Interval, time.Second)):
			}
			if cut, err := source.cut(ctx); err == nil { // the next round reports a lasting failure
				cuts.add(cut)
			}
		}
	}()
	return func() {
		cancel()
		for _, cut := range <-result {
			a.backlog.add(cut)
		}
	}
}
