package storage

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestTablesArePacedOnlyUnderALightLoad(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		file     string
		rate     int
		piledUp  bool
		reclaims int32
		pause    time.Duration
	}{
		"light load":    {file: "1.sst", rate: 1 << 20, pause: paceFactor * paceSlice},
		"no commits":    {file: "1.sst"},
		"bulk load":     {file: "1.sst", rate: 2 * maxPacedRate},
		"work piles up": {file: "1.sst", rate: 1 << 20, piledUp: true},
		"low on disk":   {file: "1.sst", rate: 1 << 20, reclaims: 1},
		"manifest":      {file: "MANIFEST-1", rate: 1 << 20},
	} {
		synctest.Test(t, func(t *testing.T) {
			pacer := &tablePacer{observedAt: time.Now().Add(-time.Second)}
			pacer.observeLoad(test.rate, test.piledUp)
			pacer.reclaims.Store(test.reclaims)
			f, err := pacedFS{FS: vfs.NewMem(), pacer: pacer}.Create(test.file, vfs.WriteCategoryUnspecified)
			must(t, err)
			pacer.commits.Add(uint64(test.rate))
			for _, want := range []time.Duration{test.pause, 0} { // no commit precedes the second write
				began := <-time.After(paceSlice)
				_, err = f.Write([]byte("block"))
				must(t, err)
				if got := time.Since(began); got != want {
					t.Errorf("%s: a write paused for %v, want %v", name, got, want)
				}
			}
		})
	}
}
