package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/testenv/faultfs"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// An outageTest is a node with a short log and a disk of its own, whose archiver has stopped.
type outageTest struct {
	queueTest
	cluster *testcluster.Cluster
	disk    *faultfs.Quota
	place   string
}

func newOutageTest(t *testing.T) *outageTest {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	dir := t.TempDir()
	o := &outageTest{queueTest: queueTest{t: t}, place: t.TempDir()}
	o.disk = value(faultfs.NewQuota(storage.DefaultFS(), dir, 10<<30))(t)
	o.cluster = backupCluster(t, testcluster.Options{Dir: dir, Configure: func(c *node.Config) {
		c.FS, c.Retention = o.disk, replication.DefaultRetention()
		c.Retention.MinTrailing, c.Retention.MaxTrailing = 32, 32
		c.Retention.TrailingBytes, c.Retention.LogMaxBytes = 64<<10, 128<<10
		c.Retention.SnapshotAge, c.Retention.SnapshotCheck = time.Second, 50*time.Millisecond
	}}, "n1")
	o.must(o.cluster.Start(t.Context()))
	o.shop().call("DECLARE", "", `"created":true`)
	archiver := startArchiver(t, o.place, o.adminAddress())
	archiver.await("up to date")
	archiver.stop()
	return o
}

func (o *outageTest) adminAddress() string { return o.cluster.Nodes[0].Config().AdminListen }

func (o *outageTest) shop() shopClient {
	return shopClient{newBackupClient(o.t.Context(), o.t, o.cluster.Nodes[0].URL())}
}

// enqueue fails if one of its 200 jobs is rejected.
func (o *outageTest) enqueue() {
	shop := o.shop()
	for i := range 200 {
		shop.send("shop.mail", fmt.Sprintf("%2000d", i), `{"stream":"SHOP","seq":`)
	}
}

func (o *outageTest) keptBytes() (bytes float64) {
	resp, err := http.Get("http://" + o.adminAddress() + "/metrics")
	o.must(err)
	defer resp.Body.Close()
	_, text, _ := strings.Cut(string(value(io.ReadAll(resp.Body))(o.t)), "\nholdfast_log_kept_for_archive_bytes ")
	value(fmt.Sscan(text, &bytes))(o.t)
	return bytes
}

func TestAnArchiverCatchesUpAfterAnOutageAndARestartOfTheNode(t *testing.T) {
	o := newOutageTest(t)
	o.enqueue()
	middle := time.Now().UTC().Format(time.RFC3339Nano)
	o.cluster.Kill("n1")
	o.must(o.cluster.Start(t.Context()))
	o.enqueue()
	poll.For(t, "the kept log", func() bool { return o.keptBytes() > 300*2000 })

	archiver := startArchiver(t, o.place, o.adminAddress())
	archiver.await("up to date")
	poll.For(t, "the release of the log", func() bool { return o.keptBytes() == 0 })
	archiver.stop()
	var status struct {
		Clusters []struct{ Restorable []chain.Range }
	}
	o.must(json.Unmarshal([]byte(wantRun(t, shell.ExitOK, []string{"archive", "status", o.place, "--json"})), &status))
	if ranges := status.Clusters[0].Restorable; len(ranges) != 1 {
		t.Errorf("the restorable moments are %v", ranges)
	}
	wantExport(t, shell.ExitOK, o.place, "--at "+middle, "200 messages")
}

func TestTheLogOfAnAbsentArchiverGivesWayBeforeHistoriesAndPublishes(t *testing.T) {
	const historiesShrinkAt = 512 << 20
	o := newOutageTest(t)
	o.enqueue()
	poll.For(t, "the kept log", func() bool { return o.keptBytes() > 0 })
	o.disk.Fill(int64(o.cluster.Nodes[0].Config().DiskMinFree) + historiesShrinkAt + 256<<20)
	poll.For(t, "the release of the log", func() bool { return o.keptBytes() == 0 })
	o.enqueue()
	if kept := o.keptBytes(); kept != 0 {
		t.Errorf("the node keeps %v bytes again", kept)
	}
	startArchiver(t, o.place, o.adminAddress()).await("does not continue.*up to date")
}
