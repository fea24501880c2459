package archiver

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"path/filepath"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
	"github.com/holdfast-mq/holdfast/replication"
)

// Each report is a write to group 0, so the archiver does not report every segment. An older position only makes the nodes
// keep a little more log.
const (
	// reportBytes is the size of the stored entries after which a report is due at once.
	reportBytes = 8 << 20
	// busyReportEvery applies while the stream groups change, and idleReportEvery otherwise.
	busyReportEvery = time.Minute
	idleReportEvery = time.Hour
	// urgentReportEvery applies while the archiver is behind, and after a failure.
	urgentReportEvery = replication.ArchiverSilence / 3
	// behindAfter is how much more than two intervals the archive may lag before the archiver is behind.
	behindAfter = 3 * time.Second
)

// progress is the state of the reports that tell the cluster which log to keep.
type progress struct {
	// caughtUp is when the last round began that has stored everything up to its cut.
	caughtUp time.Time

	// These describe the last report. sent is zero before the first one.
	sent           time.Time
	behind, failed bool
	// bytes is the size of the stream groups' entries since then. hasJumped makes a report due at once.
	bytes     int
	hasJumped bool
}

// add counts a stored segment, which follows parent.
func (p *progress) add(s, parent *chain.Segment) {
	for group, track := range s.Tracks {
		if group != replication.Metadata { // or each report would make the next one due
			p.bytes += len(track.Entries)
		}
		p.hasJumped = p.hasJumped || s.Parent == "" || track.Breaks != parent.Tracks[group].Breaks
	}
}

func (p *progress) isDue(now time.Time, behind bool) bool {
	age := now.Sub(p.sent)
	switch {
	case p.failed:
		return age >= urgentReportEvery
	case p.hasJumped || p.bytes >= reportBytes || behind != p.behind:
		return true
	case behind:
		return age >= urgentReportEvery
	case p.bytes > 0:
		return age >= busyReportEvery
	}
	return age >= idleReportEvery
}

// reportProgress tells the cluster the position of the tip, if that is due. It runs only after a segment was stored, so the
// cluster forgets an archiver whose storage fails for good.
func (a *archiver) reportProgress(ctx context.Context) {
	p, now := &a.progress, time.Now()
	behind := now.Sub(p.caughtUp) > 2*a.Interval+behindAfter
	if !p.isDue(now, behind) {
		return
	}
	report := &shipping.Progress{Archiver: archiverID(a.Place), Stored: make(map[uint32]uint64), Behind: behind}
	for group, track := range a.tip.Tracks {
		report.Stored[group] = track.Last.Index
	}
	request := &shipping.Request{Cluster: a.tip.Cut.Cluster, Progress: report}
	_, err := a.nodes.current.ask(ctx, "progress", request, cutTimeout)
	*p = progress{caughtUp: p.caughtUp, sent: time.Now(), behind: behind, failed: err != nil}
	if err != nil {
		a.monitor.Warn("cannot tell the cluster which log to keep for the archive: " + err.Error())
	}
}

// archiverID derives an ID from the place of the archive, because the archiver has no local state.
func archiverID(place string) string {
	if absolute, err := filepath.Abs(place); err == nil && !strings.Contains(place, "://") {
		place = absolute
	}
	sum := sha256.Sum256([]byte(strings.TrimRight(place, "/")))
	return hex.EncodeToString(sum[:shipping.IDLength/2])
}
