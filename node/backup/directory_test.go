package backup

import (
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestTheSourceOfARestoreByAnEarlierReleaseIsNoPredecessor(t *testing.T) {
	t.Parallel()
	d := &directory{rows: []record.MetaWrite{
		{Key: cluster.AncestorPrefix + "kept", Value: []byte("2027-01-01T00:00:00Z")},
		{Key: cluster.AncestorPrefix + "replaced", Value: []byte("2027-01-02T00:00:00Z expiring")},
	}}
	if got := d.predecessors(); !slices.Equal(got, []string{"replaced"}) || len(d.ancestors()) != 2 {
		t.Errorf("the predecessors are %q, and the ancestors %q", got, d.ancestors())
	}
}
