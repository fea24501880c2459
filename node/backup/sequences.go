package backup

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// markLostSequences returns a function that rewrites the description of a restored stream. The stream then skips the
// sequences that it may have assigned after the backup, or records that it assigns them again.
func markLostSequences(m *archive.Manifest, opts RestoreOptions) func([]byte, record.StreamState) ([]byte, error) {
	now := time.Now()
	return func(description []byte, state record.StreamState) ([]byte, error) {
		d, err := plan.ParseStreamDescription(description)
		if err != nil {
			return nil, err
		}
		if opts.KeepSequences {
			d.RewindToBackup(state.LastSeq, now)
		} else {
			d.SkipAfterBackup(state.LastSeq, now.Sub(m.Created))
		}
		return d.Encode(), nil
	}
}
