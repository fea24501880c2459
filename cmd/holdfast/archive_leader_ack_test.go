package main

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/cmd/node"
	"github.com/holdfast-mq/holdfast/testenv/faultfs"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// With slow followers, the leader confirms a message well before it applies the message.
func TestAnArchiveEndsWithWhatOnlyTheLeaderHasConfirmed(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	place, followersDisk := t.TempDir(), filepath.Join(t.TempDir(), "disk")
	c := testcluster.Start(t, 3, testcluster.Options{Configure: func(c *node.Config) {
		c.Groups = 1
		if c.NodeID != "n1" {
			c.FS = faultfs.NewSwitch(vfs.Default, followersDisk)
		}
	}})
	client := newBackupClient(t.Context(), t, c.Get("n1").URL())
	_, err := client.js.CreateStream(t.Context(),
		jetstream.StreamConfig{Name: "EVENTS", Metadata: map[string]string{"holdfast.ack": "leader"}})
	client.must(err)
	archiver := startArchiver(t, place, c.Running("n1").AdminURL())
	archiver.await("up to date")
	client.must(os.WriteFile(followersDisk, []byte(faultfs.Slow+"40ms"), 0o600))
	sequence := testcluster.Publish(t, client.js, "EVENTS", "last")
	archiver.stop()
	client.must(os.Remove(followersDisk))
	restored := restoreShop(t, wantExport(t, shell.ExitOK, place, ""), 1)
	if state := restored.stream("EVENTS").CachedInfo().State; state.Msgs == 0 || state.LastSeq != sequence {
		t.Errorf("message %d was confirmed before the archiver stopped, but the restored stream is %+v", sequence, state)
	}
}
