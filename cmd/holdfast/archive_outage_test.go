package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/backup/archiver"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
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
		c.PlacementTuning = "stable=100ms,retire=100ms"
		c.Retention.MinTrailing, c.Retention.MaxTrailing = 32, 32
		c.Retention.TrailingBytes, c.Retention.LogMaxBytes = 64<<10, 128<<10
		c.Retention.SnapshotAge, c.Retention.SnapshotCheck = time.Second, 50*time.Millisecond
	}}, "n1")
	o.must(o.cluster.Start(t.Context()))
	o.shop().call("DECLARE", "", `"created":true`)
	running := startArchiver(t, o.place, o.adminAddress())
	running.await("up to date")
	running.stop()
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

// fillDisk leaves no space for the archiver's log, but enough for histories and publishes.
func (o *outageTest) fillDisk() {
	const historiesShrinkAt = 512 << 20
	o.disk.Fill(int64(o.cluster.Nodes[0].Config().DiskMinFree) + historiesShrinkAt + 256<<20)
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

	running := startArchiver(t, o.place, o.adminAddress())
	running.await("up to date")
	poll.For(t, "the release of the log", func() bool { return o.keptBytes() == 0 })
	running.stop()
	o.wantNoGap()
	wantExport(t, shell.ExitOK, o.place, "--at "+middle, "200 messages")
}

func TestTheLogOfAnAbsentArchiverGivesWayBeforeHistoriesAndPublishes(t *testing.T) {
	o := newOutageTest(t)
	o.enqueue()
	poll.For(t, "the kept log", func() bool { return o.keptBytes() > 0 })
	o.fillDisk()
	poll.For(t, "the release of the log", func() bool { return o.keptBytes() == 0 })
	o.enqueue()
	if kept := o.keptBytes(); kept != 0 {
		t.Errorf("the node keeps %v bytes again", kept)
	}
	startArchiver(t, o.place, o.adminAddress()).await("does not continue.*up to date")
}

func (o *outageTest) wantNoGap() {
	var status struct {
		Clusters []struct{ Restorable []chain.Range }
	}
	o.must(json.Unmarshal([]byte(wantRun(o.t, shell.ExitOK, []string{"archive", "status", o.place, "--json"})), &status))
	if ranges := status.Clusters[0].Restorable; len(ranges) != 1 {
		o.t.Errorf("the restorable moments are %v", ranges)
	}
}

func (o *outageTest) keptCuts() (cuts []shipping.Cut) {
	reply, err := http.Post("http://"+o.adminAddress()+"/archive/kept", "application/json", strings.NewReader("{}"))
	o.must(err)
	defer reply.Body.Close()
	o.must(json.NewDecoder(reply.Body).Decode(&cuts))
	return cuts
}

// workForLong enqueues jobs, and returns a moment after them that is far from the cuts before and after the call.
func (o *outageTest) workForLong() (at string) {
	awaitCutAfter := func(moment time.Time) {
		poll.For(o.t, "a later cut", func() bool {
			return slices.ContainsFunc(o.keptCuts(), func(cut shipping.Cut) bool { return cut.Began.After(moment) })
		})
	}
	o.enqueue()
	moment := time.Now().Add(chain.MaxShortfall + time.Second)
	awaitCutAfter(moment)
	return "--at " + moment.UTC().Format(time.RFC3339Nano)
}

func (o *outageTest) moveShop(to string) {
	poll.For(o.t, "a move", func() bool {
		code, _, _ := try(o.t, "cluster", "move", "SHOP", "--to", to, "--admin", o.adminAddress())
		return code == shell.ExitOK
	})
}

func TestMovesAndChangesOfGroupsWithoutTheArchiverLeaveNoGap(t *testing.T) {
	o := newOutageTest(t)
	beforeMove := o.workForLong()
	wantRun(t, shell.ExitOK, []string{"cluster", "groups", "3", "--admin", o.adminAddress()})
	o.moveShop("3")
	inNewGroup := o.workForLong()
	o.cluster.Kill("n1")
	o.must(o.cluster.Start(t.Context()))
	wantRun(t, shell.ExitOK, []string{"cluster", "groups", "2", "--admin", o.adminAddress()})
	o.moveShop("1")
	inOldGroup := o.workForLong() // group 3 is empty, and has the only copy of its log

	running := startArchiver(t, o.place, o.adminAddress())
	running.await("up to date")
	poll.For(t, "the retirement of group 3", func() bool {
		cuts := o.keptCuts()
		return len(cuts[len(cuts)-1].Groups) == 3
	})
	running.stop()
	o.wantNoGap()
	for at, want := range map[string]string{beforeMove: "200", inNewGroup: "400", inOldGroup: "600"} {
		wantExport(t, shell.ExitOK, o.place, at, want+" messages", "It has everything")
	}
}

// A fullStore takes no further object.
type fullStore struct{ objectstore.Store }

func (fullStore) Put(context.Context, string, []byte) error { return errors.New("the storage is full") }

func TestAFullBucketCausesNoRejectedPublish(t *testing.T) {
	o := newOutageTest(t)
	log, store := &testArchiver{t: t}, fullStore{value(objectstore.Open(t.Context(), o.place))(t)}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() {
		_ = archiver.Run(ctx, archiver.Config{ // it cannot store the last changes
			Store: store, Place: o.place, Interval: 50 * time.Millisecond, BaseEvery: time.Hour, Keep: time.Hour, Log: log,
			Client: &operate.Flags{Admin: o.adminAddress(), Timeout: time.Minute},
		})
	})
	o.enqueue()
	log.await("the storage is full")
	poll.For(t, "the kept log", func() bool { return o.keptBytes() > 0 })
	o.fillDisk()
	o.enqueue()
	poll.For(t, "the release of the log", func() bool { return o.keptBytes() == 0 })
	o.enqueue()
	if kept := o.keptBytes(); kept != 0 {
		t.Errorf("the node keeps %v bytes again", kept)
	}
}
