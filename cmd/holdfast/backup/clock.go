package backup

import (
	"encoding/json"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/replication/clock"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// timelineRow is the row of the metadata group that has the corrections of the cluster's clock.
const timelineRow = "clock"

// warnOfClock warns if a cluster that is restored now would be ahead of this machine's clock, by more than the offset that
// an operator has already confirmed. It reads the metadata group of a new reader.
func warnOfClock(env *shell.Env, r *archive.Reader) error {
	var corrections timeline.Timeline
	err := r.ReadGroup(func(key, value []byte) error {
		if string(key) != timelineRow {
			return nil
		}
		return json.Unmarshal(value, &corrections)
	})
	if err != nil {
		return err
	}
	var latest int64
	for _, group := range r.Manifest.Groups {
		latest = max(latest, group.Time)
	}
	if lead := time.Until(time.Unix(0, latest-corrections.Ahead())); lead > clock.DefaultTolerance {
		warn(env, "the backup's clock is %v ahead of this machine's, so set times and schedules would run early. "+
			"If this machine's clock is right, run \"holdfast cluster accept-clock --backwards\" on the restored cluster "+
			"before you start workers.", lead.Round(time.Second))
	}
	return nil
}
