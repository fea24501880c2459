package main

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestTheStatusFailsForALossAtTheEndButNotForAge(t *testing.T) {
	t.Parallel()
	q, place := queueTest{t: t}, t.TempDir()
	status := []string{"archive", "status", place}
	q.must(os.CopyFS(place, os.DirFS("testdata/archives/0.8.0-67732b96")))
	wantRun(t, shell.ExitOK, status, "Restorable")

	segments := value(filepath.Glob(place + "/*/v1/log/*"))(t)
	q.must(os.Remove(segments[len(segments)-2]))
	wantRun(t, shell.ExitFailed, status, "Restorable", "Gap", "are not restorable", "is missing")
	wantRun(t, shell.ExitFailed, append(status, "--json"), `"obstacle"`)

	c := backupCluster(t, testcluster.Options{}, "n1")
	q.must(c.Start(t.Context()))
	startArchiver(t, place, c.Nodes[0].Config().AdminListen).await("up to date")
	wantRun(t, shell.ExitOK, status, "Gap") // a later cluster has replaced the first one
}

func TestTheStatusNamesALossAfterTheArchiverHasRecovered(t *testing.T) {
	o := newOutageTest(t)
	base := value(filepath.Glob(o.place + "/*/v1/base/*"))(t)[0]
	o.must(os.Truncate(base, 20))
	archiver := startArchiver(t, o.place, o.adminAddress())
	archiver.await("a new chain.*is corrupt.*up to date")
	wantRun(t, shell.ExitOK, []string{"archive", "status", o.place}, "were lost", filepath.Base(base)+" is corrupt")
}

func TestAnExportReplacesNoFile(t *testing.T) {
	t.Parallel()
	const sample = "testdata/archives/0.8.0"
	file := filepath.Join(t.TempDir(), "jobs.backup")
	queueTest{t: t}.must(os.WriteFile(file, nil, 0o600))
	wantRun(t, shell.ExitUsage, []string{"archive", "export", sample, file}, file+" already exists")
	wantRun(t, shell.ExitUsage, []string{"archive", "export", sample, "-"}, "cannot write to a pipe")
}

func TestARestoredClusterNamesItsSourceToTheArchiver(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	const sample = "testdata/archives/0.8.0"
	q, dir := queueTest{t: t}, t.TempDir()
	file := wantExport(t, shell.ExitOK, sample, "")
	wantRun(t, shell.ExitOK, []string{"restore", file, "--data-dir", filepath.Join(dir, "a"), "--node-id", "a"})
	c := backupCluster(t, testcluster.Options{Dir: dir}, "a")
	q.must(c.Start(t.Context()))
	reply, err := http.Post("http://"+c.Nodes[0].Config().AdminListen+"/archive/cut", "application/json", strings.NewReader("{}"))
	q.must(err)
	var cut shipping.Cut
	q.must(json.NewDecoder(reply.Body).Decode(&cut))
	q.must(reply.Body.Close())
	if source := value(os.ReadDir(sample))(t)[0].Name(); !slices.Equal(cut.Predecessors, []string{source}) {
		t.Errorf("the predecessors are %q, want %s", cut.Predecessors, source)
	}
}

func TestEveryNodeKnowsHowFarTheArchiveReaches(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3, testcluster.Options{})
	status := []string{"cluster", "status", "--admin", c.Running("n2").AdminURL()}
	wantRun(t, shell.ExitOK, status, "No archiver reports")
	startArchiver(t, t.TempDir(), c.Running("n1").AdminURL()).await("up to date")
	poll.For(t, "the archiver's report", func() bool {
		_, stdout, _ := try(t, status...)
		return strings.Contains(stdout, "newest restorable moment was")
	})
}

func TestAnEmptyClusterInThePlaceOfTheArchivedOneMustBeAccepted(t *testing.T) {
	t.Parallel()
	place := t.TempDir()
	archiveNewCluster := func() *testArchiver {
		c := testcluster.Start(t, 1, testcluster.Options{})
		archiver := startArchiver(t, place, c.Running("n1").AdminURL())
		archiver.await("up to date")
		return archiver
	}
	archiveNewCluster().stop()
	wantRun(t, shell.ExitOK, []string{"archive", "accept", place}, "No cluster")
	archiver := archiveNewCluster()
	archiver.await("has replaced cluster")
	wantRun(t, shell.ExitOK, []string{"archive", "accept", place}, "Accepted cluster")
	archiver.await("has been accepted")
}
