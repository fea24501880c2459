package main

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/faultfs"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// A slowArchive is the archive of a cluster whose leader has confirmed one message while its followers' disks had a fault.
type slowArchive struct {
	place, admin string
	sequence     uint64
	archiver     *testArchiver // has stopped during the fault
}

// archiveWithSlowFollowers takes a fault of faultfs.Switch. The disks work again when it returns.
func archiveWithSlowFollowers(t *testing.T, fault string) slowArchive {
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	disks := filepath.Join(t.TempDir(), "disks")
	c := testcluster.Start(t, 3, testcluster.Options{Configure: func(c *node.Config) {
		c.Groups = 1
		c.FS = faultfs.NewSwitch(vfs.Default, filepath.Join(disks, c.NodeID))
	}})
	client := newBackupClient(t.Context(), t, c.Get("n1").URL())
	stream, err := client.js.CreateStream(t.Context(),
		jetstream.StreamConfig{Name: "EVENTS", Metadata: map[string]string{"holdfast.ack": "leader"}})
	client.must(err)
	a := slowArchive{place: t.TempDir(), admin: c.Running("n1").AdminURL()}
	a.archiver = startArchiver(t, a.place, a.admin)
	a.archiver.await("up to date")
	client.must(os.Mkdir(disks, 0o700))
	defer func() { client.must(os.RemoveAll(disks)) }()
	leader := value(stream.Info(t.Context()))(t).Cluster.Leader
	for _, id := range []string{"n1", "n2", "n3"} {
		if id != leader {
			client.must(os.WriteFile(filepath.Join(disks, id), []byte(fault), 0o600))
		}
	}
	a.sequence = testcluster.Publish(t, client.js, "EVENTS", "last")
	a.archiver.stop()
	return a
}

func (a slowArchive) wantMessage(t *testing.T) {
	t.Helper()
	restored := restoreShop(t, wantExport(t, shell.ExitOK, a.place, "", "It has everything"), 1)
	if state := restored.stream("EVENTS").CachedInfo().State; state.Msgs == 0 || state.LastSeq != a.sequence {
		t.Errorf("message %d was confirmed before the archiver stopped, but the restored stream is %+v", a.sequence, state)
	}
}

// With slow followers, the leader confirms a message well before it applies the message.
func TestAnArchiveEndsWithWhatOnlyTheLeaderHasConfirmed(t *testing.T) {
	t.Parallel()
	archiveWithSlowFollowers(t, faultfs.Slow+"40ms").wantMessage(t)
}

func TestAnArchiveWarnsIfALeaderCannotApplyWhatItHasConfirmed(t *testing.T) {
	t.Parallel()
	a := archiveWithSlowFollowers(t, faultfs.Hang)
	a.archiver.await("Warning: group 1 was slow, so the archive can lack")
	wantExport(t, shell.ExitOK, a.place, "", "group 1 was slow, so the backup can lack", "Except for the groups in the warnings")
	wantExport(t, shell.ExitOK, a.place, "--json", `"lagging_groups"`)
	again := startArchiver(t, a.place, a.admin)
	again.await("up to date")
	again.stop()
	a.wantMessage(t)
}
