package archiver

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

func TestAReplacedClusterIsReportedUntilARestoreOrItsAcceptance(t *testing.T) {
	t.Parallel()
	w := startWorld(t, t.TempDir(), shipping.Cut{Cluster: "first", Nodes: []string{"n1", "n2"}}, worldClock{})
	becomes := func(cut shipping.Cut) {
		w.change(func() { w.cut = cut })
		w.work(2, time.Second)
	}
	wantReplaced := func(previous string) {
		t.Helper()
		err := w.monitor.checkHealth()
		if previous == "" {
			w.must(err)
		} else if err == nil || !strings.Contains(err.Error(), "has replaced cluster "+previous) || w.monitor.replacedGauge() != 1 {
			t.Errorf("the health is %v, want the replacement of %s", err, previous)
		}
	}
	wantReplaced("")
	becomes(shipping.Cut{Cluster: "empty", Nodes: []string{"n3"}})
	wantReplaced("first")
	w.restart(w.Config)
	w.work(1, time.Second)
	wantReplaced("first")

	becomes(shipping.Cut{Cluster: "restored", Nodes: []string{"n1"}, IsRestored: true})
	wantReplaced("")
	w.restart(w.Config)
	becomes(shipping.Cut{Cluster: "neighbour", Nodes: []string{"other"}})
	wantReplaced("")
	w.restart(w.Config)
	becomes(shipping.Cut{Cluster: "again", Nodes: []string{"n1"}})
	wantReplaced("restored")

	w.must(w.archive.AcceptReplacement(t.Context(), "again"))
	w.work(1, time.Second)
	wantReplaced("")
}
