package operate

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/node/cluster"
)

func TestTheStatusSaysWhetherTheNewestMomentsAreRestorable(t *testing.T) {
	t.Parallel()
	for want, report := range map[string]*cluster.ArchiveReport{
		"No archiver reports":                                 nil,
		"restorable moment was 1m0s ago":                      {SilentSeconds: 30, AgeSeconds: new(60.0)},
		"not restorable: the archive is 1m1s behind":          {SilentSeconds: 1, AgeSeconds: new(61.0)},
		"not restorable: the archiver has been gone for 1m1s": {SilentSeconds: 61, AgeSeconds: new(62.0)},
		"not restorable: the archive has no complete base":    {SilentSeconds: 1},
	} {
		if got := describeArchive(report); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
