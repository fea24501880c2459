package backup

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// skipSequences returns a function that rewrites the description of a stream from a backup of the given age.
func skipSequences(age time.Duration) func([]byte, record.StreamState) ([]byte, error) {
	return func(description []byte, state record.StreamState) ([]byte, error) {
		d, err := plan.ParseStreamDescription(description)
		if err != nil {
			return nil, err
		}
		d.SkipAfterBackup(state.LastSeq, age)
		return d.Encode(), nil
	}
}
