package backup

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// minSkipped covers wrong clocks, and a source cluster that runs on after the restore.
const minSkipped = 1_000_000_000

// skipSequences returns a function that makes a restored stream skip every sequence that it can have assigned since a backup
// of the given age. No stream stores a message per microsecond. A later restore of the same backup skips more, so it also
// avoids the sequences of an earlier one.
func skipSequences(age time.Duration) func([]byte, record.StreamState) ([]byte, error) {
	count := minSkipped + uint64(max(age.Microseconds(), 0))
	return func(description []byte, state record.StreamState) ([]byte, error) {
		d, err := plan.ParseStreamDescription(description)
		if err != nil || d.Config.Mirror != nil || d.Import.Open() { // these take their sequences from another stream
			return description, err
		}
		d.Skipped = plan.SkippedSeqs{First: state.LastSeq + 1, Last: max(state.LastSeq, d.Skipped.Last) + count}
		return d.Encode(), nil
	}
}
