package backup

import (
	"testing"

	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestBackupDetectsAClaimThatMovedBetweenGroups(t *testing.T) {
	t.Parallel()
	old := record.StreamRow{ID: 1, Group: 1, Account: "A", Name: "OLD", Subjects: []string{"a.*"}}
	for name, c := range map[string]struct {
		account, stream, subject string
		conflict                 bool
	}{
		"unrelated": {"A", "NEW", "b", false}, "same name": {"A", "OLD", "b", true},
		"same subject": {"A", "NEW", "a.b", true}, "other account": {"B", "OLD", "a.b", false},
	} {
		next := record.StreamRow{ID: 2, Group: 2, Account: c.account, Name: c.stream, Subjects: []string{c.subject}}
		for _, listed := range []map[record.StreamID][]string{{2: next.Subjects}, {1: {"updated"}, 2: next.Subjects}} {
			if err := checkClaims([]record.StreamRow{old, next}, listed); (err != nil) != c.conflict {
				t.Errorf("%s, directory %v: %v", name, listed, err)
			}
		}
	}
}
